//! The navigation policy: the window shows only the device's page, so no other document can reach the IPC.

use url::{Origin, Url};

use crate::link::Link;

/// The one-time login address that `rockpool web` prints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PageUrl(Url);

/// Where an address is opened.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    Window,
    /// The user's browser or mail program.
    Outside,
    /// The app's own handler of `rockpool://` links.
    Link(Link),
    Nowhere,
}

impl PageUrl {
    pub(crate) fn parse(text: &str) -> Option<PageUrl> {
        Url::parse(text).ok().filter(|url| url.scheme() == "http" && url.host_str() == Some("127.0.0.1")).map(PageUrl)
    }

    pub(crate) fn as_str(&self) -> &str {
        self.0.as_str()
    }

    pub(crate) fn port(&self) -> u16 {
        self.0.port().unwrap_or(80)
    }

    /// Returns whether `address` is the page itself, and not a file that its server or the page hands out.
    pub(crate) fn is_page(&self, address: &str) -> bool {
        Url::parse(address)
            .is_ok_and(|url| url.origin() == self.origin() && url.scheme() == "http" && url.path() == "/")
    }

    pub(crate) fn destination(&self, address: &str) -> Destination {
        let Ok(url) = Url::parse(address) else { return Destination::Nowhere };
        match url.scheme() {
            // Includes the page's own `blob:` URLs, which are how it saves a file.
            _ if url.origin() == self.origin() => Destination::Window,
            "http" | "https" | "mailto" => Destination::Outside,
            "rockpool" => Link::parse(address).map_or(Destination::Nowhere, Destination::Link),
            _ => Destination::Nowhere,
        }
    }

    fn origin(&self) -> Origin {
        self.0.origin()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page() -> PageUrl {
        PageUrl::parse("http://127.0.0.1:7460/?token=t").unwrap()
    }

    #[test]
    fn only_the_own_origin_stays_in_the_window() {
        for (address, expected) in [
            ("http://127.0.0.1:7460/#/files", Destination::Window),
            ("blob:http://127.0.0.1:7460/1234", Destination::Window),
            ("http://127.0.0.1:7461/", Destination::Outside),
            ("http://127.0.0.1:7460@example.org/", Destination::Outside),
            ("https://example.org/a", Destination::Outside),
            ("mailto:ann@example.org", Destination::Outside),
            ("blob:https://example.org/1234", Destination::Nowhere),
            ("file:///home/ann/a.html", Destination::Nowhere),
            ("data:text/html,a", Destination::Nowhere),
            ("smb://host/share", Destination::Nowhere),
            ("rockpool://nothing", Destination::Nowhere),
            ("", Destination::Nowhere),
        ] {
            assert_eq!(page().destination(address), expected, "{address}");
        }
        let address = format!("rockpool://a/#{}", "0".repeat(64));
        assert!(matches!(page().destination(&address), Destination::Link(_)));
    }

    #[test]
    fn files_of_the_own_origin_are_not_the_page() {
        assert!(page().is_page("http://127.0.0.1:7460/#/talk"));
        for other in ["http://127.0.0.1:7460/files/a", "blob:http://127.0.0.1:7460/", "http://127.0.0.1:1/", ""] {
            assert!(!page().is_page(other), "{other}");
        }
    }

    #[test]
    fn the_page_must_be_on_loopback() {
        assert_eq!(PageUrl::parse("http://example.org:7460/"), None);
    }
}
