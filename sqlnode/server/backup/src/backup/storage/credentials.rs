//! The server and credentials for S3, from the environment variables and the credentials file that AWS's tools use.
//! No instance metadata service is asked.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use hyper::Uri;
use rockpool_cluster::error::StartError;
use rockpool_text::{content_lines, decode_lossy, read_file};
use zeroize::Zeroizing;

use crate::backup::error::usage_error;

type Secret = Zeroizing<String>;

pub(super) struct S3Settings {
    pub(super) key_id: Secret,
    pub(super) secret_key: Secret,
    pub(super) session_token: Option<Secret>,
    pub(super) region: String,
    /// The server's URL, or `None` for AWS.
    pub(super) endpoint: Option<String>,
}

impl S3Settings {
    /// Reads the settings. Each variable overrides the file's key of the same name in lower case.
    pub(super) fn read(variable: impl Fn(&str) -> Option<String>) -> Result<S3Settings, StartError> {
        let variable =
            |name: &str| variable(name).map(|it| Secret::new(it.trim().to_owned())).filter(|it| !it.is_empty());
        let named_file = variable("AWS_SHARED_CREDENTIALS_FILE").map(|path| PathBuf::from(&*path));
        let path = named_file.clone().or_else(|| Some(Path::new(&*variable("HOME")?).join(".aws/credentials")));
        let profile = variable("AWS_PROFILE").map_or_else(|| "default".to_owned(), |name| name.to_string());
        let file = match path.as_ref().map(|path| (path, read_file(path).map(|bytes| decode_lossy(&bytes)))) {
            Some((_, Ok(text))) => read_profile(&text, &profile),
            // A service may be denied its home folder, and need no file.
            Some((path, Err(error)))
                if named_file.is_some()
                    || !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) =>
            {
                return Err(usage_error(format!("can't read the S3 credentials in {}: {error}", path.display())));
            }
            _ => BTreeMap::new(),
        };
        let in_file = |name: &str| file.get(&name.to_ascii_lowercase()).cloned();
        // The three credentials belong together, so they come from one source.
        let has_variables = variable("AWS_ACCESS_KEY_ID").is_some();
        let credential = |name| if has_variables { variable(name) } else { in_file(name) };
        let (Some(key_id), Some(secret_key)) = (credential("AWS_ACCESS_KEY_ID"), credential("AWS_SECRET_ACCESS_KEY"))
        else {
            return Err(usage_error(format!(
                "there are no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a file with the \
                 profile [{profile}] in AWS_SHARED_CREDENTIALS_FILE"
            )));
        };
        let session_token = credential("AWS_SESSION_TOKEN");
        let is_plain = |text: &Secret| text.bytes().all(|byte| byte.is_ascii_graphic());
        if !(is_plain(&key_id) && is_plain(&secret_key) && session_token.iter().all(is_plain)) {
            return Err(usage_error("an S3 credential contains a space or a character outside ASCII; copy it again"));
        }
        let setting = |names: &[&str], key: &str| {
            let set = names.iter().find_map(|name| variable(name));
            set.or_else(|| names.iter().chain([&key]).find_map(|name| in_file(name))).map(|text| text.to_string())
        };
        let region = setting(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region").unwrap_or_else(|| "us-east-1".to_owned());
        if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Err(usage_error("the S3 region must be a name such as eu-west-1; see AWS_REGION"));
        }
        let endpoint = setting(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"], "endpoint_url");
        if endpoint.as_deref().is_some_and(|url| !is_server_url(url)) {
            return Err(usage_error("the S3 endpoint must be a URL such as https://HOST:PORT; see AWS_ENDPOINT_URL"));
        }
        Ok(S3Settings { key_id, secret_key, session_token, region, endpoint })
    }
}

fn is_server_url(url: &str) -> bool {
    let Ok(uri) = url.parse::<Uri>() else { return false };
    let host = uri.host().unwrap_or_default();
    let port = uri.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
    let is_address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok();
    let is_name = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        && host.rsplit('.').next().is_some_and(|label| label.starts_with(|it: char| it.is_ascii_alphabetic()));
    let path = ["http://", "https://"].iter().find_map(|scheme| url.strip_prefix(&format!("{scheme}{host}{port}")));
    (is_address || is_name)
        && path.is_some_and(|path| (path.is_empty() || path.starts_with('/')) && !path.contains(['?', '#']))
}

/// Returns the keys of one section of an INI file, in lower case. Keys before any section belong to `default`.
fn read_profile(text: &str, profile: &str) -> BTreeMap<String, Secret> {
    let (mut section, mut values) = ("default", BTreeMap::new());
    for (_, line) in content_lines(text) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            section = name.trim().trim_start_matches("profile ");
        } else if let Some((key, value)) = line.trim_start_matches("export ").split_once('=')
            && section == profile
        {
            let value = value.split(" #").next().unwrap_or_default().trim().trim_matches(['"', '\'']);
            if !value.is_empty() {
                values.insert(key.trim().to_ascii_lowercase(), Secret::new(value.to_owned()));
            }
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Result<String, String> {
        let variable = |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, it)| (*it).to_owned());
        let read = S3Settings::read(variable).map_err(|error| error.to_string())?;
        let (token, endpoint) = (read.session_token.unwrap_or_default(), read.endpoint.unwrap_or_default());
        Ok(format!("{} {} {} {} {endpoint}", *read.key_id, *read.secret_key, *token, read.region))
    }

    #[test]
    fn variables_override_the_file_and_bad_settings_are_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "\u{feff}[default]\r\naws_access_key_id = a\r\naws_secret_access_key=b= \r\naws_session_token = t\r\n\
                    [two]\r\nAWS_ACCESS_KEY_ID=\"c\"\r\naws_secret_access_key = d\r\nregion = r\r\nendpoint_url = http://h:1";
        std::fs::write(&file, text).unwrap();
        let file = ("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().unwrap());
        let (id, secret) = (("AWS_ACCESS_KEY_ID", "x\n"), ("AWS_SECRET_ACCESS_KEY", "y"));
        assert_eq!(read(&[file]).unwrap(), "a b= t us-east-1 ");
        assert_eq!(read(&[file, ("AWS_PROFILE", "two")]).unwrap(), "c d  r http://h:1");
        assert_eq!(read(&[file, id, secret, ("AWS_REGION", "q")]).unwrap(), "x y  q ");
        for (variables, words) in [
            (&[][..], "no S3 credentials"),
            (&[file, id], "no S3 credentials"),
            (&[file, ("AWS_PROFILE", "three")], "[three]"),
            (&[("AWS_SHARED_CREDENTIALS_FILE", "/dev/null/missing"), id, secret], "can't read"),
            (&[id, ("AWS_SECRET_ACCESS_KEY", "y\nz")], "outside ASCII"),
            (&[id, secret, ("AWS_REGION", "a/b")], "region"),
        ] {
            assert!(read(variables).unwrap_err().contains(words), "{words}");
        }
        for url in ["h:9000", "ftp://h", "http://u:p@h", "http://h:99999", "http://1.2.3.456", "http://h/?x", "http://"]
        {
            assert!(!is_server_url(url), "{url}");
        }
        assert!(
            ["https://s3.example.org/", "http://[::1]:9000", "http://127.0.0.1:1/s3"].into_iter().all(is_server_url)
        );
    }
}
