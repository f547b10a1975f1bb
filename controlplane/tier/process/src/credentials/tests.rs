//! These tests build no client, so they cannot open a connection.

use crate::credentials::login::Variables;
use crate::credentials::sources::find_login;
use settings::{Cloud, StoreCredentials};

const NONE: StoreCredentials = StoreCredentials {
    access_key_id: None,
    secret_access_key: None,
    session_token: None,
    text: None,
    file: None,
    metadata_service: false,
};

/// The options of the login, as one text.
fn login(cloud: Cloud, given: &StoreCredentials, variables: &str) -> Result<String, String> {
    let pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
    let variables = Variables(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect());
    let login = find_login(cloud, given, &variables)?;
    Ok(login.options().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" "))
}

fn of_text(cloud: Cloud, text: &str, variables: &str) -> Result<String, String> {
    login(cloud, &StoreCredentials { text: Some(text.to_owned()), ..NONE }, variables)
}

#[test]
fn only_the_setting_allows_the_metadata_service() {
    let allowed = StoreCredentials { metadata_service: true, ..NONE };
    let incomplete = "AWS_ACCESS_KEY_ID= AWS_ROLE_ARN=r AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/c \
                      AZURE_STORAGE_ACCOUNT=a AZURE_CLIENT_ID=c AZURE_CLIENT_SECRET=s";
    for (cloud, of_machine) in [
        (Cloud::S3, "container_credentials_relative_uri=/c"),
        (Cloud::Google, ""),
        (Cloud::Azure, "account_name=a client_id=c credential_type=managed_identity"),
    ] {
        for variables in ["", incomplete] {
            assert!(login(cloud, &NONE, variables).unwrap_err().contains("no credentials"), "{cloud:?}");
        }
        assert_eq!(login(cloud, &allowed, incomplete).unwrap(), of_machine);
        for text in ["", "{}", "[default]", "{\"private_key\": CANARY", "CANARY"] {
            let broken = StoreCredentials { text: Some(text.to_owned()), ..allowed.clone() };
            assert!(!login(cloud, &broken, incomplete).unwrap_err().contains("CANARY"));
        }
    }
}

#[test]
fn settings_come_before_the_environment_and_never_mix_with_it() {
    let variables = "AWS_ACCESS_KEY_ID=e AWS_SECRET_ACCESS_KEY=f AWS_SESSION_TOKEN=g";
    assert_eq!(login(Cloud::S3, &NONE, variables).unwrap(), "access_key_id=e secret_access_key=f session_token=g");
    let mut given = StoreCredentials { access_key_id: Some("i".to_owned()), ..NONE };
    assert_eq!(login(Cloud::S3, &given, variables).unwrap_err(), "in the settings, the secret access key is missing");
    given.secret_access_key = Some("s".to_owned());
    assert_eq!(login(Cloud::S3, &given, variables).unwrap(), "access_key_id=i secret_access_key=s");
}

#[test]
fn each_usual_form_of_a_file_is_read() {
    let profiles = "[default] # ours\naws_access_key_id = i ; new\naws_secret_access_key: s/+=\n\n\
                    [profile b]\naws_access_key_id=j\naws_secret_access_key=t";
    for text in [
        profiles,
        "export AWS_ACCESS_KEY_ID=\"i\"\nexport AWS_SECRET_ACCESS_KEY='s/+='\n# AWS_SESSION_TOKEN=old",
        "rsm.config.storage.aws.access.key.id=i\nrsm.config.storage.aws.secret.access.key=s/+\\=",
        r#"{"Credentials": {"AccessKeyId": "i", "SecretAccessKey": "s/+="}}"#,
    ] {
        assert_eq!(of_text(Cloud::S3, text, "").unwrap(), "access_key_id=i secret_access_key=s/+=", "{text}");
    }
    assert_eq!(of_text(Cloud::S3, profiles, "AWS_PROFILE=b").unwrap(), "access_key_id=j secret_access_key=t");
    assert!(of_text(Cloud::S3, profiles, "AWS_PROFILE=c").unwrap_err().contains("no profile [c]"));
    assert_eq!(of_text(Cloud::Google, r#"{"access_token": "t"}"#, "").unwrap(), "bearer_token=t");
    let federated = r#"{"type": "external_account", "subject_token_type": "urn:ietf:params:oauth:token-type:jwt"}"#;
    assert!(of_text(Cloud::Google, federated, "").unwrap_err().contains("external_account is not supported"));
    assert_eq!(
        of_text(Cloud::Azure, "AccountName=a;AccountKey=k==;EndpointSuffix=example", "").unwrap(),
        "access_key=k== account_name=a credential_type=access_key endpoint=https://a.blob.example"
    );
    assert_eq!(
        of_text(Cloud::Azure, "BlobEndpoint=https://a.example;SharedAccessSignature=sv=1&sig=x\n", "").unwrap(),
        "account_name=a credential_type=sas_token endpoint=https://a.example sas_token=sv=1&sig=x"
    );
}
