//! [`Access`]: the users, their passwords, and what each of them may do.

use crate::addresses::is_local;
use crate::config::{Config, UserConfig};
use crate::node::Admission;
use crate::tls::Port;
use base64::Engine as _;
use esker_redis::keyspace::Glob;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

/// The user name that applies when `AUTH` gives only a password.
pub(crate) const DEFAULT_USER: &str = "default";

/// A user.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct User {
    pub(crate) name: String,
    password: Option<String>,
    /// The keyspaces that the user may access. `None` means all.
    keyspaces: Option<Vec<String>>,
    /// The patterns of the channels that were granted.
    channels: Option<Vec<String>>,
    pub(crate) read_only: bool,
    /// Whether the user may use scripts.
    pub(crate) scripts: bool,
}

impl User {
    /// Whether the user may access this keyspace.
    pub(crate) fn may_use(&self, keyspace: &str) -> bool {
        self.keyspaces.as_ref().is_none_or(|list| list.iter().any(|name| name == keyspace))
    }

    /// Whether the user may hear what is published on this channel, and publish there unless read-only.
    pub(crate) fn may_use_channel(&self, name: &[u8]) -> bool {
        self.is_unrestricted() || self.granted().any(|pattern| Glob::new(pattern).matches(name))
    }

    /// Whether the user may subscribe to a pattern. As in Redis, it must have been granted in that spelling.
    pub(crate) fn may_use_pattern(&self, pattern: &[u8]) -> bool {
        self.is_unrestricted() || self.granted().any(|granted| granted == pattern || granted == b"*")
    }

    fn granted(&self) -> impl Iterator<Item = &[u8]> {
        self.channels.iter().flatten().map(String::as_bytes)
    }

    /// Whether the user may read and write every keyspace and channel.
    pub(crate) fn is_unrestricted(&self) -> bool {
        !self.read_only && self.keyspaces.is_none() && self.channels.is_none()
    }
}

/// The users, and what a client may do before it authenticates. The users can change while the server runs.
#[derive(Debug)]
pub(crate) struct Access {
    accounts: RwLock<Arc<Accounts>>,
    /// Counts how often `accounts` was replaced.
    changes: AtomicU64,
    /// In protected mode, only clients on this machine may connect without a password.
    protected: bool,
}

#[derive(Debug, PartialEq, Eq)]
struct Accounts {
    users: Vec<Arc<User>>,
    /// The user of a connection that has not authenticated. `None` if a password is needed.
    unauthenticated_user: Option<Arc<User>>,
}

impl Accounts {
    /// Reads the users from the configuration. Without passwords and users, everybody may do everything. With
    /// users and no default password, only those users may connect.
    fn new(config: &Config) -> Accounts {
        let mut users: Vec<Arc<User>> = config.users.iter().map(|user| Arc::new(named(user))).collect();
        let has_default = config.users.iter().any(|user| user.name == DEFAULT_USER);
        let mut unauthenticated_user = None;
        if !has_default && (users.is_empty() || config.password.is_some()) {
            let user = Arc::new(User {
                name: DEFAULT_USER.to_owned(),
                password: config.password.clone(),
                keyspaces: None,
                channels: None,
                read_only: false,
                scripts: true,
            });
            unauthenticated_user = config.password.is_none().then(|| user.clone());
            users.push(user);
        }
        Accounts { users, unauthenticated_user }
    }

    fn user(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.users.iter().find(|user| user.name.as_bytes() == name)
    }
}

impl Access {
    pub(crate) fn new(config: &Config) -> Access {
        let accounts = RwLock::new(Arc::new(Accounts::new(config)));
        Access { accounts, changes: AtomicU64::new(0), protected: config.protected_mode }
    }

    fn accounts(&self) -> Arc<Accounts> {
        self.accounts.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces the users with those in `config`. Returns whether anything changed.
    ///
    /// # Errors
    /// If the new configuration would let everybody connect without a password. A half-written configuration
    /// file can look like that.
    pub(crate) fn replace(&self, config: &Config) -> Result<bool, String> {
        let new = Arc::new(Accounts::new(config));
        let mut accounts = self.accounts.write().unwrap_or_else(PoisonError::into_inner);
        if new == *accounts {
            return Ok(false);
        }
        if new.unauthenticated_user.is_some() {
            return Err(
                "it has neither `password` nor `users`: restart the server to let everybody in".to_owned()
            );
        }
        *accounts = new;
        self.changes.fetch_add(1, Ordering::Release);
        Ok(true)
    }

    /// Returns how often the users have been replaced since the server started.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Looks up a connection's `user` again after the users have changed. Returns `None` if the user was
    /// removed, or if the connection has not authenticated and now must. As in Redis, a change of the
    /// password alone does not log a connection out.
    pub(crate) fn current(&self, user: Option<&User>) -> Option<Arc<User>> {
        let accounts = self.accounts();
        match user.filter(|user| user.password.is_some()) {
            Some(user) => accounts.user(user.name.as_bytes()).cloned(),
            None => accounts.unauthenticated_user.clone(),
        }
    }

    /// Whether protected mode refuses clients from this address.
    pub(crate) fn refuses(&self, address: IpAddr) -> bool {
        self.protected && self.unauthenticated_user().is_some() && !is_local(address)
    }

    /// The user of a connection that has not authenticated.
    pub(crate) fn unauthenticated_user(&self) -> Option<Arc<User>> {
        self.accounts().unauthenticated_user.clone()
    }

    /// Whether a user of this name exists now.
    pub(crate) fn has_user(&self, name: &[u8]) -> bool {
        self.accounts().user(name).is_some()
    }

    /// Whether the default user has a password.
    pub(crate) fn has_default_password(&self) -> bool {
        self.accounts().user(DEFAULT_USER.as_bytes()).is_some_and(|user| user.password.is_some())
    }

    /// Returns the user of this name if the password is right. For a user without a password, every password
    /// is right, as in Redis.
    pub(crate) fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<Arc<User>> {
        let accounts = self.accounts();
        let user = accounts.user(name);
        // The passwords are compared even if there is no such user, so that the response time does not reveal
        // which names exist.
        let wanted = user.and_then(|user| user.password.as_deref()).unwrap_or_default();
        let same = equal_in_constant_time(password, wanted.as_bytes());
        user.filter(|user| same || user.password.is_none()).cloned()
    }
}

/// What other nodes must prove to a node with this configuration.
pub(crate) fn admission(config: &Config) -> Admission {
    let secret = config.cluster_secret.iter().chain(&config.password).take(1);
    Admission {
        secrets: secret.chain(&config.old_cluster_secret).map(|secret| Admission::key_of(secret)).collect(),
        needs_certificate: config.tls_files().is_some() && !config.tls_optional.contains(&Port::Peer),
        has_users: !config.users.is_empty(),
        is_unprotected: !config.protected_mode,
    }
}

fn named(user: &UserConfig) -> User {
    User {
        name: user.name.clone(),
        password: Some(user.password.clone()),
        keyspaces: user.keyspaces.clone(),
        channels: user.channels.clone(),
        read_only: user.read_only,
        scripts: user.scripts,
    }
}

/// Why a request that needs an unrestricted user was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotAllowed {
    /// The request has no valid user name and password.
    Unauthenticated,
    /// The user is restricted.
    Restricted,
}

/// Checks that the header `authorization: Basic …` names an unrestricted user. Without passwords every
/// request passes.
pub(crate) fn check_basic(access: &Access, header: Option<&str>) -> Result<(), NotAllowed> {
    if access.unauthenticated_user().is_some() {
        return Ok(());
    }
    let user = header.and_then(|header| user_of(access, header)).ok_or(NotAllowed::Unauthenticated)?;
    if !user.is_unrestricted() {
        return Err(NotAllowed::Restricted);
    }
    Ok(())
}

/// The user whose name and password are in the header `authorization: Basic …`.
pub(crate) fn user_of(access: &Access, header: &str) -> Option<Arc<User>> {
    let encoded = header.strip_prefix("Basic ")?;
    let decoded = base64::engine::general_purpose::STANDARD.decode(encoded.trim()).ok()?;
    let at = decoded.iter().position(|byte| *byte == b':')?;
    let (name, password) = (decoded.get(..at)?, decoded.get(at + 1..)?);
    access.authenticate(name, password)
}

/// Checks that a gRPC call comes from an unrestricted user. Restrictions are by keyspace and command, and
/// gRPC calls have no commands, so restricted users are refused.
pub(crate) fn check_metadata(
    access: &Access,
    metadata: &tonic::metadata::MetadataMap,
) -> Result<(), tonic::Status> {
    let header = metadata.get("authorization").and_then(|value| value.to_str().ok());
    check_basic(access, header).map_err(|refused| match refused {
        NotAllowed::Unauthenticated => tonic::Status::unauthenticated(
            "give a user and a password in the header `authorization: Basic …`",
        ),
        NotAllowed::Restricted => {
            tonic::Status::permission_denied("this user is restricted, and can use only RESP")
        }
    })
}

/// Whether two secrets are equal. The time depends only on the length of `given`.
fn equal_in_constant_time(given: &[u8], wanted: &[u8]) -> bool {
    let mut difference = given.len() ^ wanted.len();
    for (at, byte) in given.iter().enumerate() {
        let other = wanted.get(at % wanted.len().max(1)).copied().unwrap_or_default();
        difference |= usize::from(byte ^ other);
    }
    std::hint::black_box(difference) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_compared() {
        for (a, b) in [("", "a"), ("a", ""), ("aa", "a"), ("a", "aa"), ("abc", "abd"), ("xbc", "abc")] {
            assert!(!equal_in_constant_time(a.as_bytes(), b.as_bytes()), "{a} {b}");
        }
        assert!(equal_in_constant_time(b"secret", b"secret"));
        assert!(equal_in_constant_time(b"", b""));
    }

    #[test]
    fn users_and_passwords_decide_who_may_connect() {
        let open = Access::new(&Config { protected_mode: false, ..Config::default() });
        assert_eq!(open.unauthenticated_user().map(|u| u.name.clone()), Some("default".to_owned()));
        assert!(open.authenticate(b"default", b"anything").is_some());

        let (near, far) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([192, 0, 2, 1]));
        assert!(!open.refuses(far));
        let protected = Config::default();
        let access = Access::new(&protected);
        assert!(access.refuses(far) && !access.refuses(near));
        let access = Access::new(&Config { password: Some("p".to_owned()), ..protected });
        assert!(!access.refuses(far));

        let guarded = Access::new(&Config { password: Some("p".to_owned()), ..Config::default() });
        assert!(guarded.unauthenticated_user().is_none());
        assert!(guarded.authenticate(b"default", b"q").is_none());
        assert!(guarded.authenticate(b"default", b"p").is_some());

        let reader = UserConfig {
            name: "reader".to_owned(),
            password: "r".to_owned(),
            keyspaces: Some(vec!["a".to_owned()]),
            channels: None,
            read_only: true,
            scripts: true,
        };
        let named = Access::new(&Config { users: vec![reader], ..Config::default() });
        assert!(named.unauthenticated_user().is_none() && !named.has_default_password());
        assert!(named.authenticate(b"default", b"").is_none());
        assert!(named.authenticate(b"reader", b"").is_none());
        let reader = named.authenticate(b"reader", b"r").unwrap();
        assert!(reader.read_only && reader.may_use("a") && !reader.may_use("b"));
    }
}
