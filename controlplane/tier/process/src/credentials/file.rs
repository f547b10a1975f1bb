//! Reads credentials in the forms that the clouds hand out: AWS's file with profiles, lines of variables or properties,
//! JSON, and Azure's connection string. No error quotes the text.

use crate::credentials::login::{Keys, Login};
use base::SortedMap;
use serde_json::Value;
use settings::Cloud;

/// Names with their values. A name has only its letters, in lower case, so that all its spellings are equal.
#[derive(Default)]
struct Fields(Vec<(String, String)>);

/// `account` is Azure's, unless the text names one. `profile` chooses a section.
pub(super) fn login_in(
    cloud: Cloud,
    text: &str,
    account: Option<&str>,
    profile: Option<&str>,
) -> Result<Login, String> {
    let mut fields = Fields::default();
    if text.trim_start().starts_with('{') {
        let json = serde_json::from_str(text).map_err(|error| format!("line {} is not valid JSON", error.line()))?;
        fields.add_json(&json);
    } else if cloud == Cloud::Azure {
        let parts = text.lines().filter(|line| !is_comment(line)).flat_map(|line| unquoted(line).split(';'));
        parts.for_each(|part| fields.add_line(part));
    } else {
        fields = section(text, profile)?;
    }
    if cloud == Cloud::Google && fields.get(&["privatekey"]).is_some() {
        return Ok(Login::of_service_account(text));
    }
    let keys = Keys {
        id: fields.get(&["accesskeyid", "accountname", "storageaccount"]).or(account),
        secret: fields.get(&["secretaccesskey", "accountkey", "storagekey"]),
        token: fields.get(&["sessiontoken", "sharedaccesssignature", "sastoken", "accesstoken"]),
    };
    if cloud == Cloud::Azure {
        return azure_login(&fields, keys);
    }
    let expected = match cloud {
        Cloud::Google if fields.get(&["subjecttokentype"]).is_some() => {
            "the type external_account is not supported; use the key of a service account, or let another program keep \
             an access_token in tier.credentials_file, or remove the file and set tier.metadata_service=true"
        }
        Cloud::Google => "there is neither the key of a service account nor an access_token, in JSON",
        _ => {
            "there are neither lines aws_access_key_id=ID and aws_secret_access_key=SECRET, nor those keys in plain JSON"
        }
    };
    Ok(Login::of_keys(cloud, keys)?.ok_or(expected)?)
}

fn azure_login(fields: &Fields, keys: Keys<'_>) -> Result<Login, String> {
    let endpoint = fields.get(&["blobendpoint"]);
    // A connection string with a signature has the account only in its address.
    let account = keys.id.or_else(|| endpoint?.split_once("://")?.1.split('.').next());
    let login = Login::of_keys(Cloud::Azure, Keys { id: account, ..keys })?;
    let login = login.ok_or("there is no connection string with AccountKey or SharedAccessSignature")?;
    let in_region =
        account.zip(fields.get(&["endpointsuffix"])).map(|(name, end)| format!("https://{name}.blob.{end}"));
    Ok(login.with("endpoint", endpoint.or(in_region.as_deref())))
}

/// The fields of a profile. Without a name, that is `default` or the only one.
fn section(text: &str, profile: Option<&str>) -> Result<Fields, String> {
    let mut sections: SortedMap<Option<&str>, Fields> = SortedMap::new();
    let mut current = None;
    for line in text.lines().map(str::trim).filter(|line| !is_comment(line)) {
        match line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            Some((name, _)) => current = Some(name.trim().trim_start_matches("profile ")),
            None => sections.entry(current).or_default().add_line(line),
        }
    }
    if current.is_none() || (profile.is_none() && sections.len() <= 1) {
        return Ok(sections.into_values().next().unwrap_or_default());
    }
    let name = profile.unwrap_or("default");
    sections.remove(&Some(name)).ok_or_else(|| format!("there is no profile [{name}]; choose one with AWS_PROFILE"))
}

fn is_comment(line: &str) -> bool {
    line.trim_start().chars().next().is_none_or(|first| "#;!".contains(first))
}

/// A value without its quotes, and without a comment after it.
fn unquoted(value: &str) -> &str {
    let value = value.trim();
    let within = |quote| Some(value.strip_prefix(quote)?.split_once(quote)?.0);
    let comment = value.match_indices(['#', ';']).find(|(at, _)| value[..*at].ends_with(char::is_whitespace));
    within('"').or_else(|| within('\'')).unwrap_or(comment.map_or(value, |(at, _)| &value[..at]))
}

impl Fields {
    fn add(&mut self, name: &str, value: &str) {
        let name = name.replace(|c: char| !c.is_ascii_alphabetic(), "").to_ascii_lowercase();
        if !value.trim().is_empty() {
            self.0.push((name, value.trim().to_owned()));
        }
    }

    fn add_line(&mut self, line: &str) {
        if let Some((name, value)) = line.split_once(['=', ':']) {
            // Java escapes the padding of Base64 when it writes properties.
            self.add(name, &unquoted(value).replace("\\=", "="));
        }
    }

    fn add_json(&mut self, json: &Value) {
        for (name, value) in json.as_object().into_iter().flatten() {
            match value {
                Value::String(text) => self.add(name, text),
                inner => self.add_json(inner),
            }
        }
    }

    /// The last value whose name has one of these endings. So prefixes such as `export AWS_` do not matter.
    fn get(&self, endings: &[&str]) -> Option<&str> {
        let (_, value) = self.0.iter().rfind(|(name, _)| endings.iter().any(|ending| name.ends_with(ending)))?;
        Some(value)
    }
}
