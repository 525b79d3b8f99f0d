//! Implements the `user` command, which manages users, their passwords, and their roles.

use std::io::{self, BufRead, Read};

use etcd_client::pb::{AuthUserAddRequest, AuthUserChangePasswordRequest, UserAddOptions};

use crate::access::only;
use crate::connect::prompt_password;
use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{User, UserAdd, UserGet};
use crate::show::{Confirmation, RoleShown, UserShown};
use crate::stdout::write;

pub(crate) async fn run(context: &Context, task: &User) -> Result<(), Exit> {
    let client = context.client()?;
    let confirmation = match task {
        User::List => return context.out.show_message(&client.user_list().await?),
        User::Get(flags) => return get(context, flags).await,
        User::Add(flags) => add(context, flags).await?,
        User::Delete(words) => {
            let name = only(&words.words, "user", "delete")?;
            let response = client.user_delete(name).await?;
            Confirmation::new(format!("User {name} deleted"), response.header, &response)
        }
        User::Passwd(flags) => {
            let name = only(&flags.words, "user", "passwd")?.to_owned();
            let password = password(context, &name, flags.interactive)?;
            let request = AuthUserChangePasswordRequest {
                name,
                password,
                ..AuthUserChangePasswordRequest::default()
            };
            let response = client.user_change_password(request).await?;
            Confirmation::new("Password updated".to_owned(), response.header, &response)
        }
        User::GrantRole(words) => {
            let [user, role] = &words.words[..] else {
                return Err(Exit::bad_args(
                    "user grant command requires user name and role name as its argument",
                ));
            };
            let response = client.user_grant_role(user, role).await?;
            Confirmation::new(
                format!("Role {role} is granted to user {user}"),
                response.header,
                &response,
            )
        }
        User::RevokeRole(words) => {
            let [user, role] = &words.words[..] else {
                return Err(Exit::bad_args(
                    "user revoke-role requires user name and role name as its argument",
                ));
            };
            let response = client.user_revoke_role(user, role).await?;
            Confirmation::new(
                format!("Role {role} is revoked from user {user}"),
                response.header,
                &response,
            )
        }
    };
    context.out.show(&confirmation)
}

async fn add(context: &Context, flags: &UserAdd) -> Result<Confirmation, Exit> {
    let word = only(&flags.words, "user", "add")?;
    let has_password = !flags.new_user_password.is_empty();
    if flags.no_password && has_password && !context.is_etcdctl {
        return Err(Exit::bad_args(
            "--no-password and --new-user-password can't be used together",
        ));
    }
    let (name, password) = if flags.no_password {
        (word, String::new())
    } else if has_password {
        (word, non_empty(&flags.new_user_password)?)
    } else if let Some((name, password)) = word.split_once(':') {
        if name.is_empty() {
            return Err(Exit::bad_args("empty user name is not allowed"));
        }
        (name, non_empty(password)?)
    } else {
        (word, password(context, word, flags.interactive)?)
    };
    let options = Some(UserAddOptions {
        no_password: flags.no_password,
    });
    let request = AuthUserAddRequest {
        name: name.to_owned(),
        password,
        options,
        ..AuthUserAddRequest::default()
    };
    let response = context.client()?.user_add(request).await?;
    Ok(Confirmation::new(
        format!("User {name} created"),
        response.header,
        &response,
    ))
}

/// Reads a new password, either by prompting twice on the terminal or by reading one word from
/// stdin. etcdctl drops the rest of the line.
fn password(context: &Context, name: &str, interactive: bool) -> Result<String, Exit> {
    if !interactive {
        let input = read_first_line().map_err(|error| Exit::io(&error))?;
        let input = text::decode(&input).map_err(|error| {
            Exit::invalid_input(format!("failed to read a password from stdin: {error}"))
        })?;
        let mut words = input.lines().next().unwrap_or_default().split_whitespace();
        let first = words.next().unwrap_or_default();
        if words.next().is_some() && !context.is_etcdctl {
            return Err(Exit::bad_args(
                "a password on stdin must not contain spaces; enter it at the prompt instead",
            ));
        }
        return non_empty(first);
    }
    let first = non_empty(&prompt_password(&format!("Password of {name}: "))?)?;
    let second = prompt_password(&format!("Type password of {name} again for confirmation: "))?;
    if first == second {
        Ok(first)
    } else {
        Err(Exit::bad_args("given passwords are different"))
    }
}

/// Reads at least one line from stdin. If the line is UTF-8, we don't wait for the input to end.
fn read_first_line() -> io::Result<Vec<u8>> {
    let mut stdin = io::stdin().lock();
    let mut bytes = Vec::new();
    stdin.read_until(b'\n', &mut bytes)?;
    // In UTF-16, that byte is only half of a character.
    if str::from_utf8(&bytes).is_err() {
        stdin.read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

/// Trims any trailing newline, as we do when logging in, and rejects an empty password.
fn non_empty(password: &str) -> Result<String, Exit> {
    let password = password.trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        return Err(Exit::bad_args(
            "password must not be empty; to create a user without one, use \"user add \
             --no-password\"",
        ));
    }
    Ok(password.to_owned())
}

async fn get(context: &Context, flags: &UserGet) -> Result<(), Exit> {
    let name = only(&flags.words, "user", "get")?;
    let response = context.client()?.user_get(name).await?;
    if !flags.detail {
        return context.out.show(&UserShown {
            name,
            response: &response,
        });
    }
    write(format!("User: {name}\n").as_bytes())?;
    for role in &response.roles {
        write(b"\n")?;
        let response = context.client()?.role_get(role).await?;
        context.out.show(&RoleShown {
            name: role,
            response: &response,
        })?;
    }
    Ok(())
}
