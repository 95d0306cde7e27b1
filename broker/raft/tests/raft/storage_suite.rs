//! openraft's own tests of a log and a state machine.

use carillon_keys::NodeKeys;
use carillon_raft::{
    TypeConfig,
    store::{Disk, LogStore, StateMachine},
};
use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};
use tempfile::TempDir;

struct EmptyFolders;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for EmptyFolders {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let folder = tempfile::tempdir().expect("a folder");
        let disk = Disk::open(folder.path()).expect("the folder opens");
        let (machine, ..) = StateMachine::open(&disk, &NodeKeys::default()).expect("it is empty");
        Ok((folder, LogStore::open(&disk).expect("it is empty"), machine))
    }
}

#[tokio::test]
async fn the_store_passes_the_suite_of_openraft() {
    Suite::test_all(EmptyFolders).await.expect("no error of the store");
}
