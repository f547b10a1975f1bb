//! The ways to log in to each cloud, as options for the builders of `object_store`.
//!
//! A builder that lacks credentials turns to the cloud's metadata service. So each constructor here gives a complete
//! login or none, and only `Login::of_machine` leaves the credentials out.

use base::SortedMap;
use settings::Cloud;

/// The environment. An empty variable counts as not set.
pub(crate) struct Variables(pub SortedMap<String, String>);

impl Variables {
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    pub fn first(&self, names: &[&str]) -> Option<&str> {
        names.iter().find_map(|name| self.get(name))
    }
}

/// The keys of S3. For Azure they are the account, its key, and a shared access signature.
#[derive(Clone, Copy)]
pub(super) struct Keys<'a> {
    pub id: Option<&'a str>,
    pub secret: Option<&'a str>,
    pub token: Option<&'a str>,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Login(SortedMap<&'static str, String>);

impl Login {
    pub fn options(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().map(|(name, value)| (*name, value.as_str()))
    }

    pub fn option(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Whether the client may get its tokens from another server than the store.
    pub fn asks_for_tokens(&self) -> bool {
        ["secret_access_key", "access_key", "sas_token", "bearer_token"].iter().all(|key| self.option(key).is_none())
    }

    fn new(options: &[(&'static str, &str)]) -> Login {
        Login(options.iter().map(|(name, value)| (*name, (*value).to_owned())).collect())
    }

    pub(super) fn with(mut self, name: &'static str, value: Option<&str>) -> Login {
        self.0.extend(value.map(|value| (name, value.to_owned())));
        self
    }

    /// `kind` keeps the builder from trying other kinds of credentials.
    fn azure(account: &str, kind: &str) -> Login {
        Login::new(&[("account_name", account), ("credential_type", kind)])
    }

    /// None if there are no keys. The error says what is missing.
    pub(super) fn of_keys(cloud: Cloud, keys: Keys<'_>) -> Result<Option<Login>, &'static str> {
        if !keys.id.iter().chain(&keys.token).all(|text| text.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err("the id or the token has a space or another character that is not allowed");
        }
        Ok(Some(match (cloud, keys.id, keys.secret, keys.token) {
            (_, None, None, None) | (Cloud::Azure, _, None, None) => return Ok(None),
            (Cloud::S3, Some(id), Some(secret), token) => {
                Login::new(&[("access_key_id", id), ("secret_access_key", secret)]).with("session_token", token)
            }
            (Cloud::S3, None, ..) => return Err("the access key id is missing"),
            (Cloud::S3, ..) => return Err("the secret access key is missing"),
            (Cloud::Azure, None, ..) => return Err("the storage account is missing; name it in tier.access_key_id"),
            (Cloud::Azure, Some(id), None, token) => Login::azure(id, "sas_token").with("sas_token", token),
            (Cloud::Azure, Some(id), key, _) => Login::azure(id, "access_key").with("access_key", key),
            (Cloud::Google, None, None, Some(token)) => Login::new(&[("bearer_token", token)]),
            (Cloud::Google, ..) => return Err("gs:// takes no access keys; set tier.credentials_file, or use s3://"),
        }))
    }

    /// Google's key of a service account, in JSON.
    pub(super) fn of_service_account(key: &str) -> Login {
        Login::new(&[("service_account_key", key)])
    }

    /// An identity that the variables prove to the cloud's service for tokens, as Kubernetes arranges it.
    pub(super) fn of_identity(cloud: Cloud, account: Option<&str>, variables: &Variables) -> Option<Login> {
        match cloud {
            Cloud::S3 => {
                let file = variables.get("AWS_WEB_IDENTITY_TOKEN_FILE")?;
                let login =
                    Login::new(&[("web_identity_token_file", file), ("role_arn", variables.get("AWS_ROLE_ARN")?)])
                        .with("role_session_name", variables.get("AWS_ROLE_SESSION_NAME"))
                        .with("endpoint_url_sts", variables.get("AWS_ENDPOINT_URL_STS"));
                Some(login)
            }
            Cloud::Azure => {
                let login = match variables.get("AZURE_CLIENT_SECRET") {
                    Some(secret) => Login::azure(account?, "client_secret").with("client_secret", Some(secret)),
                    None => Login::azure(account?, "workload_identity")
                        .with("federated_token_file", Some(variables.get("AZURE_FEDERATED_TOKEN_FILE")?)),
                };
                let login = login
                    .with("client_id", Some(variables.get("AZURE_CLIENT_ID")?))
                    .with("tenant_id", Some(variables.get("AZURE_TENANT_ID")?))
                    .with("authority_host", variables.get("AZURE_AUTHORITY_HOST"));
                Some(login)
            }
            Cloud::Google => None,
        }
    }

    /// Lets the client ask the metadata service of its machine or container. None if Azure's account is missing.
    pub(super) fn of_machine(cloud: Cloud, account: Option<&str>, variables: &Variables) -> Option<Login> {
        Some(match cloud {
            Cloud::S3 => Login::new(&[])
                .with("metadata_endpoint", variables.get("AWS_EC2_METADATA_SERVICE_ENDPOINT"))
                .with("container_credentials_relative_uri", variables.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"))
                .with("container_credentials_full_uri", variables.get("AWS_CONTAINER_CREDENTIALS_FULL_URI"))
                .with("container_authorization_token_file", variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")),
            Cloud::Azure => Login::azure(account?, "managed_identity")
                .with("client_id", variables.get("AZURE_CLIENT_ID"))
                .with("msi_endpoint", variables.get("IDENTITY_ENDPOINT")),
            Cloud::Google => Login::new(&[]),
        })
    }
}
