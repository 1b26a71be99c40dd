//! The server and credentials for S3, from the environment variables and the two files that AWS's tools use.
//!
//! Unlike those tools, it asks an instance metadata service only if its address is set. Outside a cloud, anybody on the
//! local network could answer at the usual one.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use hyper::Uri;
use object_store::aws::AmazonS3ConfigKey as Key;
use rockpool_cluster::error::StartError;
use rockpool_text::{content_lines, decode_lossy, read_file};
use zeroize::Zeroizing;

use crate::backup::error::usage_error;

const CREDENTIALS_FILE: &str = "AWS_SHARED_CREDENTIALS_FILE";

type Secret = Zeroizing<String>;

pub(super) struct S3Settings {
    /// The options that select one source of credentials. It is never empty, or the library would choose its own.
    pub(super) credentials: Vec<(Key, Secret)>,
    pub(super) region: String,
    /// The server's URL, or `None` for AWS.
    pub(super) endpoint: Option<String>,
    pub(super) sends_checksums: bool,
}

impl S3Settings {
    /// Reads the settings. Variables override the credentials file, and that overrides the configuration file.
    pub(super) fn read(variable: impl Fn(&str) -> Option<String>) -> Result<S3Settings, StartError> {
        let variable =
            |name: &str| variable(name).map(|it| Secret::new(it.trim().to_owned())).filter(|it| !it.is_empty());
        let sources = Sources::read(&variable)?;
        let credentials = match sources.access_key()? {
            Some(key) => key,
            None => sources.role()?.ok_or_else(|| sources.no_credentials_error())?,
        };
        let region = sources.get(&["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let region = region.map_or_else(|| "us-east-1".to_owned(), |name| name.to_string());
        if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Err(usage_error("the S3 region must be a name such as eu-west-1; see AWS_REGION"));
        }
        let endpoint =
            sources.get(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]).map(|it| it.to_string());
        if endpoint.as_deref().is_some_and(|url| !is_server_url(url)) {
            return Err(usage_error("the S3 endpoint must be a URL such as https://HOST:PORT; see AWS_ENDPOINT_URL"));
        }
        let sends_checksums = !sources.is("AWS_REQUEST_CHECKSUM_CALCULATION", "when_required");
        Ok(S3Settings { credentials, region, endpoint, sends_checksums })
    }

    /// Returns false if the server and the source of the credentials both use plain HTTP.
    pub(super) fn uses_tls(&self) -> bool {
        let has = |wanted| self.credentials.iter().any(|(key, _)| *key == wanted);
        self.endpoint.as_ref().is_none_or(|url| url.starts_with("https://"))
            || self.credentials.iter().any(|(_, value)| value.starts_with("https://"))
            || (has(Key::RoleArn) && !has(Key::StsEndpoint))
    }

    pub(super) fn secrets(&self) -> impl Iterator<Item = &Secret> {
        let is_secret = |key: &Key| matches!(key, Key::AccessKeyId | Key::SecretAccessKey | Key::Token);
        self.credentials.iter().filter(move |(key, _)| is_secret(key)).map(|(_, value)| value)
    }
}

struct Sources<'a> {
    variable: &'a dyn Fn(&str) -> Option<Secret>,
    profile: String,
    files: Vec<BTreeMap<String, Secret>>,
}

impl<'a> Sources<'a> {
    fn read(variable: &'a dyn Fn(&str) -> Option<Secret>) -> Result<Self, StartError> {
        let profile = variable("AWS_PROFILE").map_or_else(|| "default".to_owned(), |name| name.to_string());
        let mut files = Vec::new();
        for (name, in_home) in [(CREDENTIALS_FILE, ".aws/credentials"), ("AWS_CONFIG_FILE", ".aws/config")] {
            let named = variable(name).map(|path| PathBuf::from(&*path));
            // A service may be denied its home folder, and need no file.
            let is_optional = named.is_none() || name != CREDENTIALS_FILE;
            let Some(path) = named.or_else(|| Some(Path::new(&*variable("HOME")?).join(in_home))) else { continue };
            match read_file(&path) {
                Ok(bytes) => files.push(read_profile(&decode_lossy(&bytes), &profile)),
                Err(error)
                    if is_optional && matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {}
                Err(error) => {
                    return Err(usage_error(format!("can't read the S3 credentials in {}: {error}", path.display())));
                }
            }
        }
        Ok(Sources { variable, profile, files })
    }

    /// Returns the first of some variables that is set. In a file its key is in lower case, and may lack `aws_`.
    fn get(&self, names: &[&str]) -> Option<Secret> {
        let keys =
            || names.iter().flat_map(|name| [*name, name.trim_start_matches("AWS_")]).map(str::to_ascii_lowercase);
        let in_files = || self.files.iter().find_map(|file| keys().find_map(|key| file.get(&key).cloned()));
        names.iter().find_map(|name| (self.variable)(name)).or_else(in_files)
    }

    fn is(&self, name: &str, value: &str) -> bool {
        self.get(&[name]).is_some_and(|set| set.eq_ignore_ascii_case(value))
    }

    fn url(&self, name: &str) -> Result<Option<Secret>, StartError> {
        match self.get(&[name]) {
            Some(url) if !is_server_url(&url) => Err(usage_error(format!("{name} must be a URL such as http://HOST"))),
            url => Ok(url),
        }
    }

    /// The parts of a key belong together, so they come from one source.
    fn access_key(&self) -> Result<Option<Vec<(Key, Secret)>>, StartError> {
        let has_variables = (self.variable)("AWS_ACCESS_KEY_ID").is_some();
        let file = self.files.iter().find(|file| file.contains_key("aws_access_key_id"));
        let part = |name: &str| {
            if has_variables { (self.variable)(name) } else { file?.get(&name.to_ascii_lowercase()).cloned() }
        };
        let Some(id) = part("AWS_ACCESS_KEY_ID") else { return Ok(None) };
        let secret = part("AWS_SECRET_ACCESS_KEY").ok_or_else(|| self.no_credentials_error())?;
        let mut options = vec![(Key::AccessKeyId, id), (Key::SecretAccessKey, secret)];
        options.extend(part("AWS_SESSION_TOKEN").map(|token| (Key::Token, token)));
        if !options.iter().all(|(_, text)| text.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(usage_error("an S3 credential contains a space or a character outside ASCII; copy it again"));
        }
        Ok(Some(options))
    }

    /// Finds the role of a service account, a task, a pod or an instance, in the order of AWS's tools.
    fn role(&self) -> Result<Option<Vec<(Key, Secret)>>, StartError> {
        if let Some((token, role)) = self.get(&["AWS_WEB_IDENTITY_TOKEN_FILE"]).zip(self.get(&["AWS_ROLE_ARN"])) {
            let mut options = vec![(Key::WebIdentityTokenFile, token), (Key::RoleArn, role)];
            options.extend(self.get(&["AWS_ROLE_SESSION_NAME"]).map(|name| (Key::RoleSessionName, name)));
            options.extend(self.url("AWS_ENDPOINT_URL_STS")?.map(|url| (Key::StsEndpoint, url)));
            return Ok(Some(options));
        }
        if let Some(path) = self.get(&["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"]).filter(|it| it.starts_with('/')) {
            return Ok(Some(vec![(Key::ContainerCredentialsRelativeUri, path)]));
        }
        let token = self.get(&["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"]);
        if let Some((url, token)) = self.url("AWS_CONTAINER_CREDENTIALS_FULL_URI")?.zip(token) {
            return Ok(Some(vec![
                (Key::ContainerCredentialsFullUri, url),
                (Key::ContainerAuthorizationTokenFile, token),
            ]));
        }
        let service = self.url("AWS_EC2_METADATA_SERVICE_ENDPOINT")?;
        let service = service.filter(|_| !self.is("AWS_EC2_METADATA_DISABLED", "true"));
        Ok(service.map(|url| vec![(Key::MetadataEndpoint, url.trim_end_matches('/').to_owned().into())]))
    }

    fn no_credentials_error(&self) -> StartError {
        usage_error(format!(
            "there are no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a file with the \
             profile [{}] in {CREDENTIALS_FILE}. For the role of an EC2 instance, set \
             AWS_EC2_METADATA_SERVICE_ENDPOINT=http://169.254.169.254",
            self.profile
        ))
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
        let credentials: Vec<_> = read.credentials.iter().map(|(_, value)| value.as_str()).collect();
        Ok(format!("{} {} {}", credentials.join(" "), read.region, read.endpoint.unwrap_or_default()))
    }

    #[test]
    fn a_role_is_used_only_if_it_is_named_in_full_and_no_key_is() {
        let instance = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:1/");
        assert_eq!(read(&[instance]).unwrap(), "http://127.0.0.1:1 us-east-1 ");
        assert_eq!(read(&[instance, ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/task")]).unwrap(), "/task us-east-1 ");
        for variables in [
            &[instance, ("AWS_EC2_METADATA_DISABLED", "True")][..],
            &[instance, ("AWS_ACCESS_KEY_ID", "x")],
            &[("AWS_ROLE_ARN", "role"), ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:1")],
        ] {
            assert!(read(variables).unwrap_err().contains("no S3 credentials"), "{variables:?}");
        }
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
        assert_eq!(read(&[file, ("AWS_PROFILE", "two")]).unwrap(), "c d r http://h:1");
        assert_eq!(read(&[file, id, secret, ("AWS_REGION", "q")]).unwrap(), "x y q ");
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
