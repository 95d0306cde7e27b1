//! The admin port of a node, from its binding to its end.

use std::{net::SocketAddr, sync::Arc};

use carillon_config::Settings;
use carillon_system::{Contents, os::sock_diag};

use super::{AccessError, RunError, admin_api::AdminApi};
use crate::admin::{Admin, Guard, Token};

pub(super) struct AdminPort {
    admin: Admin,
    guard: Guard,
}

impl AdminPort {
    /// Binds the port, if this build has one.
    pub(super) async fn bind(settings: &Settings) -> Result<Option<Self>, RunError> {
        Ok(Some(Self { admin: Admin::bind(settings.admin_addr).await?, guard: guard(settings)? }))
    }

    pub(super) fn addr(&self) -> SocketAddr {
        self.admin.addr
    }

    pub(super) fn serve(self, api: Arc<AdminApi>) -> impl Future<Output = std::io::Result<()>> {
        self.admin.serve(api, self.guard)
    }
}

/// Who may call the admin port.
pub(super) fn guard(settings: &Settings) -> Result<Guard, RunError> {
    let read = |file: &Contents| {
        Token::read(file).map_err(|error| RunError::File {
            setting: "--admin-token-file",
            file: file.clone(),
            error,
        })
    };
    let token = settings.admin_token_file.as_ref().map(read).transpose()?;
    let has_passwords = settings.password_file.is_some() || settings.acl_file.is_some();
    if has_passwords && token.is_none() && !sock_diag::TELLS_USERS {
        return Err(AccessError::NoAdminToken.into());
    }
    Ok(Guard {
        token,
        allows_anonymous_operators: settings.admin_allow_anonymous,
        allows_anonymous_collectors: settings.metrics_allow_anonymous,
    })
}
