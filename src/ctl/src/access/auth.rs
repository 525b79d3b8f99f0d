//! Command `auth`: turns authentication on and off, and prints its status.

use etcd_client::Error;

use crate::context::Context;
use crate::exit::Exit;
use crate::stdout::write;

pub(crate) async fn status(context: &Context) -> Result<(), Exit> {
    context
        .out
        .show_message(&context.client.auth_status().await?)
}

/// Turns authentication on. If only the role `root` is missing, this adds the role first.
pub(crate) async fn enable(context: &Context) -> Result<(), Exit> {
    let client = &context.client;
    if let Err(error) = client.auth_enable().await {
        let is_role =
            |error: &Error| error.to_string() == "etcdserver: root user does not have root role";
        if !is_role(&error) {
            return Err(error.into());
        }
        match client.role_add("root").await {
            Err(error) if error.to_string() != "etcdserver: role name already exists" => {
                return Err(error.into());
            }
            Ok(_) | Err(_) => {}
        }
        client.user_grant_role("root", "root").await?;
        client.auth_enable().await?;
    }
    write(b"Authentication Enabled\n")
}

pub(crate) async fn disable(context: &Context) -> Result<(), Exit> {
    context.client.auth_disable().await?;
    write(b"Authentication Disabled\n")
}
