//! The order of the sources of credentials: settings, a file, the environment, and the metadata service if it is allowed.
//! A source that is there but incomplete is an error, so that the node never logs in as somebody else by mistake.

use crate::credentials::file::login_in;
use crate::credentials::login::{Keys, Login, Variables};
use settings::{Cloud, StoreCredentials, read_settings_file};
use std::path::Path;

pub(crate) fn find_login(cloud: Cloud, given: &StoreCredentials, variables: &Variables) -> Result<Login, String> {
    let mut inherited = keys_in(cloud, variables);
    let mut keys = Keys {
        id: given.access_key_id.as_deref(),
        secret: given.secret_access_key.as_deref(),
        token: given.session_token.as_deref(),
    };
    // Azure's account is a part of the store's address, so it holds for each source.
    let account = keys.id.or(inherited.id).filter(|_| cloud == Cloud::Azure);
    keys.id = account.or(keys.id);
    inherited.id = account.or(inherited.id);
    let parse = |text: &str| login_in(cloud, text, account, variables.get("AWS_PROFILE"));
    let read = |path: &Path| {
        let text = read_settings_file("reading the credentials", path).map_err(|error| error.to_string())?;
        parse(&text).map_err(|why| format!("in {}, {why}", path.display()))
    };

    if let Some(login) = Login::of_keys(cloud, keys).map_err(|why| format!("in the settings, {why}"))? {
        return Ok(login);
    }
    if let Some(text) = &given.text {
        return parse(text).map_err(|why| format!("in the settings, {why}"));
    }
    if let Some(path) = &given.file {
        return read(path);
    }
    if let Some(login) = Login::of_keys(cloud, inherited).map_err(|why| format!("in the environment, {why}"))? {
        return Ok(login);
    }
    if let Some(text) = variables.get("AZURE_STORAGE_CONNECTION_STRING").filter(|_| cloud == Cloud::Azure) {
        return parse(text).map_err(|why| format!("in AZURE_STORAGE_CONNECTION_STRING, {why}"));
    }
    if let Some(path) = credentials_file(cloud, given, variables) {
        return read(path);
    }
    let of_machine = || if given.metadata_service { Login::of_machine(cloud, account, variables) } else { None };
    Login::of_identity(cloud, account, variables).or_else(of_machine).ok_or_else(|| no_credentials(cloud))
}

pub(crate) fn credentials_file<'a>(
    cloud: Cloud,
    given: &'a StoreCredentials,
    variables: &'a Variables,
) -> Option<&'a Path> {
    let inherited = match cloud {
        Cloud::S3 => variables.get("AWS_SHARED_CREDENTIALS_FILE"),
        Cloud::Google => variables.get("GOOGLE_APPLICATION_CREDENTIALS"),
        Cloud::Azure => None,
    };
    given.file.as_deref().or(inherited.map(Path::new))
}

fn keys_in(cloud: Cloud, variables: &Variables) -> Keys<'_> {
    match cloud {
        Cloud::S3 => Keys {
            id: variables.get("AWS_ACCESS_KEY_ID"),
            secret: variables.get("AWS_SECRET_ACCESS_KEY"),
            token: variables.get("AWS_SESSION_TOKEN"),
        },
        Cloud::Azure => Keys {
            id: variables.first(&["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"]),
            secret: variables.first(&["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"]),
            token: variables.get("AZURE_STORAGE_SAS_TOKEN"),
        },
        Cloud::Google => Keys { id: None, secret: None, token: None },
    }
}

fn no_credentials(cloud: Cloud) -> String {
    let advice = match cloud {
        Cloud::S3 => {
            "Set tier.access_key_id and tier.secret_access_key, or tier.credentials_file, or the variables \
             AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        }
        Cloud::Google => "Set tier.credentials_file, or the variable GOOGLE_APPLICATION_CREDENTIALS",
        Cloud::Azure => {
            "Set tier.access_key_id to the storage account. Give its key in tier.secret_access_key, in \
             tier.credentials_file, or in the variable AZURE_STORAGE_KEY"
        }
    };
    format!("it has no credentials. {advice}. To use the role of this machine, set tier.metadata_service=true")
}
