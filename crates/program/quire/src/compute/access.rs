//! Sets up TLS and authentication of the ports for clients from the flags.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::ensure;
use quire_kit::{Shutdown, task};
use quire_pg::{Access, AccessOptions};
use quire_sql::Engine;
use quire_types::FIRST_ROLE;

use crate::cli::{AccessFiles, Serving, Switch};

/// Loads the TLS, password and HBA files that the flags name, and keeps reloading them until shutdown.
pub(crate) fn open(files: &AccessFiles, serving: &Serving, shutdown: &Shutdown) -> anyhow::Result<Arc<Access>> {
    ensure!(
        files.tls_cert.is_some() || serving.sql_http.is_none_or(|address| address.ip().to_canonical().is_loopback()),
        "--sql-http beyond loopback needs --tls-cert and --tls-key: its clients send their passwords in clear"
    );
    let access = Arc::new(Access::open(AccessOptions {
        certificate: files.tls_cert.clone(),
        key: files.tls_key.clone(),
        client_authorities: files.tls_client_ca.clone(),
        channel_binding: files.channel_binding == Switch::On,
        admin_password: files.admin_password_file.clone(),
        rules: files.hba_file.clone(),
    })?);
    task::spawn("access files", access.clone().watch(shutdown.clone()));
    Ok(access)
}

/// Whether any client can log in as the superuser: no access file restricts logins, and the first role has no password.
pub(crate) async fn is_open(access: &Access, engine: &Engine) -> bool {
    access.is_open() && !engine.login(FIRST_ROLE.1).await.is_ok_and(|login| login.is_guarded())
}

/// Logs a warning if the Postgres port listens beyond loopback and the superuser needs no password.
pub(crate) async fn warn_if_open(access: Arc<Access>, engine: Arc<Engine>, address: SocketAddr) {
    if !address.ip().to_canonical().is_loopback() && is_open(&access, &engine).await {
        tracing::warn!(%address, page = "docs/operating/passwords.md", "whoever reaches this address may do everything: no password is asked for");
    }
}
