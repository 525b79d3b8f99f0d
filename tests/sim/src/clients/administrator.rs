//! A client that enables authentication.

use std::time::Duration;

use model::{AuthCommand, ROOT};

use super::Client;
use crate::trace::trace;

const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn run(mut client: Client) {
    while !client.is_done() {
        let root = client.cluster.tenants.root();
        let enabled = client
            .cluster
            .send_request(client.node, TIMEOUT, |handle| async move {
                let change = |command| handle.auth().change(root.clone(), command);
                let add = AuthCommand::UserAdd {
                    name: ROOT.to_owned(),
                    password: None,
                };
                // An earlier attempt may have added the user.
                drop(change(add).await);
                let grant = AuthCommand::UserGrantRole {
                    user: ROOT.to_owned(),
                    role: ROOT.to_owned(),
                };
                change(grant).await?;
                change(AuthCommand::Enable).await
            });
        if enabled.await.is_ok() {
            trace!(client.cluster.trace, "authentication is on");
            return;
        }
        client.move_on();
        client.rest(20, 100).await;
    }
}
