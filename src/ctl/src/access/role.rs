//! Implements the `role` command, which manages roles and their permissions.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use etcd_client::pb::{
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, permission,
};

use crate::access::only;
use crate::argument;
use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{Permission, Role};
use crate::keys::get::{Range, bounds};
use crate::show::{Confirmation, RoleShown, range};

pub(crate) async fn run(context: &Context, task: &Role) -> Result<(), Exit> {
    let client = context.client()?;
    let confirmation = match task {
        Role::List => return context.out.show_message(&client.role_list().await?),
        Role::Get(words) => {
            let name = only(&words.words, "role", "get")?;
            return context.out.show(&RoleShown {
                name,
                response: &client.role_get(name).await?,
            });
        }
        Role::Add(words) => {
            let role = only(&words.words, "role", "add")?;
            let response = client.role_add(role).await?;
            Confirmation::new(format!("Role {role} created"), response.header, &response)
        }
        Role::Delete(words) => {
            let role = only(&words.words, "role", "delete")?;
            let response = client.role_delete(role).await?;
            Confirmation::new(format!("Role {role} deleted"), response.header, &response)
        }
        Role::GrantPermission(flags) => grant(context, flags).await?,
        Role::RevokePermission(flags) => revoke(context, flags).await?,
    };
    context.out.show(&confirmation)
}

async fn grant(context: &Context, flags: &Permission) -> Result<Confirmation, Exit> {
    let [role, kind, key, end @ ..] = &flags.words[..] else {
        return Err(Exit::bad_args(
            "role grant command requires role name, permission type, and key [endkey] as its \
             argument",
        ));
    };
    let role = argument::text(role)?;
    let kind = argument::text(kind)?;
    let kind = match kind.to_ascii_lowercase().as_str() {
        "read" => permission::Type::Read,
        "write" => permission::Type::Write,
        "readwrite" => permission::Type::Readwrite,
        _ => return Err(Exit::bad_args(format!("invalid permission type: {kind}"))),
    };
    let (key, range_end) = permitted(key, end, flags)?;
    let perm = etcd_client::pb::Permission {
        perm_type: kind.into(),
        key,
        range_end,
    };
    let request = AuthRoleGrantPermissionRequest {
        name: role.to_owned(),
        perm: Some(perm),
    };
    let response = context.client()?.role_grant_permission(request).await?;
    Ok(Confirmation::new(
        format!("Role {role} updated"),
        response.header,
        &response,
    ))
}

async fn revoke(context: &Context, flags: &Permission) -> Result<Confirmation, Exit> {
    let [role, key, end @ ..] = &flags.words[..] else {
        return Err(Exit::bad_args(
            "role revoke-permission command requires role name and key [endkey] as its argument",
        ));
    };
    let role = argument::text(role)?;
    let (start, range_end) = permitted(key, end, flags)?;
    let what = if range_end.is_empty() {
        [b"key ", key.as_bytes()].concat()
    } else {
        [b"range ", &range(key.as_bytes(), &range_end)[..]].concat()
    };
    let request = AuthRoleRevokePermissionRequest {
        role: role.to_owned(),
        key: start,
        range_end,
    };
    let response = context.client()?.role_revoke_permission(request).await?;
    Ok(Confirmation::new(
        [
            b"Permission of ",
            &what[..],
            b" is revoked from role ",
            role.as_bytes(),
        ]
        .concat(),
        response.header,
        &response,
    ))
}

/// Returns the range of keys that a permission covers.
fn permitted(key: &OsStr, end: &[OsString], flags: &Permission) -> Result<Range, Exit> {
    match end {
        _ if flags.prefix && flags.from_key => Err(Exit::bad_args(
            "--from-key and --prefix flags are mutually exclusive",
        )),
        [_] if flags.prefix => Err(Exit::bad_args(
            "unexpected endkey argument with --prefix flag",
        )),
        [_] if flags.from_key => Err(Exit::bad_args(
            "unexpected endkey argument with --from-key flag",
        )),
        // As in etcdctl, an empty key stands for the smallest key.
        [] | [_] if key.is_empty() && !flags.prefix => {
            Ok(bounds(OsStr::new("\0"), end.first(), false, flags.from_key))
        }
        [] | [_] => Ok(bounds(key, end.first(), flags.prefix, flags.from_key)),
        _ => Err(Exit::bad_args("too many arguments")),
    }
}
