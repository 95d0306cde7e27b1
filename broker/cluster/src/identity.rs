//! The node's identity, assigned by its cluster and stored on disk.

use carillon_mesh::quic::EndpointKeys;
use carillon_proto::cluster_id;
use carillon_raft::{
    Member,
    store::{Disk, DiskError, OwnData},
};
use carillon_system::clock::unix_ms;
use serde::{Deserialize, Serialize};

const IDENTITY_KEY: &[u8] = b"identity";
const SUCCESSOR_KEY: &[u8] = b"successor";
const NAME_KEY: &[u8] = b"name";
const ENDPOINT_KEY: &[u8] = b"endpoint";

/// A node's identity in its cluster. It is not the pod's ordinal: a node that returned with the same id and
/// an empty log could vote twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The [id of its cluster](cluster_id).
    pub cluster_id: String,
    /// The node's id.
    pub node: u64,
    /// The [digest](OwnData::digest) of what the node had stored before. The cluster has begun with that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_data: Option<u64>,
}

impl Identity {
    /// For the first node of a new cluster.
    pub(crate) fn first(own_data: Option<u64>) -> Self {
        Self { cluster_id: cluster_id::first(rand::random()), node: 1, own_data }
    }

    /// Loads the identity from a data folder, if there is one.
    pub fn load(disk: &Disk) -> Result<Option<Self>, DiskError> {
        disk.found(IDENTITY_KEY)
    }

    /// Stores the identity on disk. The node uses it only after that. A `founder` begins its cluster with the data.
    pub(crate) async fn store(
        &self,
        disk: &Disk,
        data: OwnData,
        founder: Option<Member>,
    ) -> Result<(), DiskError> {
        let stored = match founder {
            Some(member) => data.found(self.cluster_id.clone(), member, (IDENTITY_KEY, self)).await,
            None => data.discard((IDENTITY_KEY, self)).await,
        };
        stored.map_err(|source| DiskError::Io { path: disk.path().to_owned(), source })
    }

    /// Makes the data folder of a member that of a new cluster with the same keys and users. That cluster replaces the member's,
    /// and any successor of which the member knows.
    pub async fn rescue(disk: &Disk, member: Member) -> Result<Self, DiskError> {
        let own = Self::load(disk)?.map_or_default(|own| own.cluster_id);
        let latest = stored_successor(disk)?.filter(|other| cluster_id::replaces(other, &own)).unwrap_or(own);
        let cluster_id = cluster_id::after_rescue(&latest, unix_ms(), rand::random());
        let identity = Self { cluster_id, node: 1, own_data: None };
        identity.store(disk, OwnData::of_member(disk).await?, Some(member)).await?;
        Ok(identity)
    }
}

/// The name with which the node of a data folder has joined its cluster; `None` if it has not joined. Older versions stored no
/// name: their folders give `older_default`.
pub fn joined_name(disk: &Disk, older_default: &str) -> Result<Option<String>, DiskError> {
    let name = disk.found(NAME_KEY)?.unwrap_or_else(|| older_default.to_owned());
    Ok(Identity::load(disk)?.map(|_| name))
}

/// Stores the name, before the node joins with it.
pub(crate) async fn store_name(disk: &Disk, name: &str) -> Result<(), DiskError> {
    put(disk, NAME_KEY, &name).await
}

/// The last cluster that has replaced one of this data folder.
pub(crate) fn stored_successor(disk: &Disk) -> Result<Option<String>, DiskError> {
    disk.found(SUCCESSOR_KEY)
}

pub(crate) async fn store_successor(disk: &Disk, cluster_id: &str) -> Result<(), DiskError> {
    put(disk, SUCCESSOR_KEY, &cluster_id).await
}

/// Loads the endpoint's keys from a data folder, or creates them.
pub async fn endpoint_keys(disk: &Disk) -> Result<EndpointKeys, DiskError> {
    if let Some(keys) = disk.found(ENDPOINT_KEY)? {
        return Ok(keys);
    }
    let keys =
        EndpointKeys::random().map_err(|source| DiskError::Io { path: disk.path().to_owned(), source })?;
    put(disk, ENDPOINT_KEY, &keys).await?;
    Ok(keys)
}

async fn put<T: Serialize>(disk: &Disk, key: &[u8], value: &T) -> Result<(), DiskError> {
    disk.put(key, value).await.map_err(|source| DiskError::Io { path: disk.path().to_owned(), source })
}
