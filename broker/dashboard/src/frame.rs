//! The parts shared by all pages: the layout, the response headers, and the error page.
//!
//! Handlers respond with [`page`]. Pages about a queue also use `queue_head.rs`.

use askama::Template;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use qwerq_http::dashboard;
use qwerq_proto::{ErrorCode, wire};

/// The content security policy: scripts, styles and requests only from this origin, and nothing
/// inline.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src \
    'self'; img-src 'self' data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The cookie that stores the visitor's choice of light or dark theme.
const THEME_COOKIE: &str = "qwerq-theme";

/// The sections of the navigation bar.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Section {
    Queues,
    Streams,
    Schedules,
    Contracts,
    Connections,
    Cluster,
    Audit,
    Settings,
    /// A page outside all sections.
    Nowhere,
}

/// One entry of the navigation.
pub(super) struct NavItem {
    pub(super) href: &'static str,
    pub(super) text: &'static str,
    pub(super) is_current: bool,
}

/// The properties of a visitor that affect how pages are rendered.
#[derive(Debug, Clone, Copy)]
pub(super) struct Appearance {
    /// `light` or `dark`, if the visitor has chosen a theme.
    theme: Option<&'static str>,
    /// Whether the visitor is signed in and can sign out.
    can_sign_out: bool,
    /// Whether the broker is a cluster node.
    in_cluster: bool,
    /// Whether the visitor has the `admin` permission.
    is_admin: bool,
    /// Whether the visitor connected over TLS.
    is_encrypted: bool,
    /// Whether the visitor may ask for the real values of masked fields.
    may_reveal: bool,
}

impl Appearance {
    pub(super) fn of(headers: &HeaderMap, can_sign_out: bool) -> Appearance {
        let lines = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut cookies =
            lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
        let theme =
            cookies.find(|(name, _)| *name == THEME_COOKIE).and_then(|(_, value)| match value {
                "light" => Some("light"),
                "dark" => Some("dark"),
                _ => None,
            });
        Appearance {
            theme,
            can_sign_out,
            in_cluster: false,
            is_admin: true,
            is_encrypted: false,
            may_reveal: false,
        }
    }

    pub(super) fn with_reveal(self, may_reveal: bool) -> Appearance {
        Appearance { may_reveal, ..self }
    }

    pub(super) fn for_visitor(self, is_admin: bool) -> Appearance {
        Appearance { is_admin, ..self }
    }

    pub(super) fn in_cluster(self, in_cluster: bool) -> Appearance {
        Appearance { in_cluster, ..self }
    }

    pub(super) fn encrypted(self, is_encrypted: bool) -> Appearance {
        Appearance { is_encrypted, ..self }
    }

    /// Returns the URL of a page on another node. All nodes share their TLS settings, so it uses
    /// this request's scheme.
    pub(super) fn elsewhere(self, http_address: &str, path: &str) -> String {
        let scheme = if self.is_encrypted { "https" } else { "http" };
        if http_address.is_empty() {
            String::new()
        } else {
            format!("{scheme}://{http_address}{path}")
        }
    }

    pub(super) fn frame(self, title: impl Into<String>, section: Section) -> Frame {
        Frame {
            title: title.into(),
            section,
            theme: self.theme,
            can_sign_out: self.can_sign_out,
            in_cluster: self.in_cluster,
            is_admin: self.is_admin,
            may_reveal: self.may_reveal,
            has_nav: true,
            sought: String::new(),
            is_partial: false,
            version: env!("CARGO_PKG_VERSION"),
        }
    }

    /// Returns the layout without navigation, for a visitor who may see no other page.
    pub(super) fn bare_frame(self, title: &str) -> Frame {
        Frame { has_nav: false, can_sign_out: false, ..self.frame(title, Section::Nowhere) }
    }
}

/// The view model of `base.html`, the layout around every page.
pub(super) struct Frame {
    pub(super) title: String,
    pub(super) section: Section,
    pub(super) theme: Option<&'static str>,
    pub(super) can_sign_out: bool,
    in_cluster: bool,
    is_admin: bool,
    pub(super) may_reveal: bool,
    pub(super) has_nav: bool,
    /// The text in the search box.
    pub(super) sought: String,
    /// Whether the page lists things of all queues, of which the visitor's token may hide some.
    pub(super) is_partial: bool,
    pub(super) version: &'static str,
}

impl Frame {
    pub(super) fn searching(self, sought: &str) -> Frame {
        Frame { sought: sought.to_owned(), ..self }
    }

    /// Marks a list as partial, unless the visitor may see it for all queues.
    pub(super) fn listing(self, sees_all: bool) -> Frame {
        Frame { is_partial: !sees_all, ..self }
    }

    pub(super) fn nav(&self) -> Vec<NavItem> {
        let items = [
            (Section::Queues, "/", "Queues"),
            (Section::Streams, "/streams", "Streams"),
            (Section::Schedules, "/schedules", "Schedules"),
            (Section::Contracts, "/contracts", "Contracts"),
            (Section::Connections, "/connections", "Clients"),
            (Section::Cluster, "/cluster", "Cluster"),
            (Section::Audit, "/audit", "Audit"),
            (Section::Settings, "/settings", "Settings"),
        ];
        let is_shown = |section| match section {
            Section::Cluster => self.in_cluster,
            Section::Audit => self.is_admin,
            _ => true,
        };
        let shown = items.into_iter().filter(|(section, ..)| is_shown(*section));
        shown
            .map(|(section, href, text)| NavItem {
                href,
                text,
                is_current: section == self.section,
            })
            .collect()
    }
}

/// Renders a page as a response.
pub(super) fn page(template: &impl Template) -> Response {
    page_with(StatusCode::OK, template)
}

/// Like [`page`], with a custom status.
pub(super) fn page_with(status: StatusCode, template: &impl Template) -> Response {
    respond(status, template.render())
}

fn respond(status: StatusCode, rendered: askama::Result<String>) -> Response {
    match rendered {
        Ok(text) => {
            let headers = [(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY))];
            (status, headers, Html(text)).into_response()
        }
        Err(error) => {
            tracing::error!(target: "qwerq_broker::http::dashboard::frame", %error, "a page could not be rendered");
            (
                StatusCode::INTERNAL_SERVER_ERROR,
                "the page could not be rendered; see the broker's log\n",
            )
                .into_response()
        }
    }
}

/// Renders a part of a page.
pub(super) fn fragment(template: &impl Template) -> String {
    template.render().expect("a string takes all text, and no value of a page fails to print")
}

/// A broker error, rendered as a page.
pub(super) struct ErrorPage {
    pub(super) appearance: Appearance,
    pub(super) error: Box<wire::Error>,
}

#[derive(Template)]
#[template(path = "error.html")]
struct ErrorContent {
    frame: Frame,
    title: String,
    text: String,
    code: String,
    /// The URL of the leader's dashboard, if another node is the leader.
    elsewhere: String,
}

impl ErrorPage {
    /// Renders the page with `status` instead of the error code's usual status.
    pub(super) fn with_status(self, status: StatusCode) -> Response {
        let title = match status {
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::SERVICE_UNAVAILABLE
                if self.error.known_code() == Some(ErrorCode::NotLeader) =>
            {
                "This node is not the leader"
            }
            StatusCode::SERVICE_UNAVAILABLE => "Temporarily unavailable",
            _ => "Request failed",
        };
        let frame = self.appearance.frame(title, Section::Nowhere);
        let elsewhere = self
            .error
            .details
            .get("leader_http")
            .map_or_else(String::new, |address| self.appearance.elsewhere(address, "/"));
        page_with(
            status,
            &ErrorContent {
                frame,
                title: title.to_owned(),
                text: self.error.message,
                code: self.error.name,
                elsewhere,
            },
        )
    }
}

impl IntoResponse for ErrorPage {
    fn into_response(self) -> Response {
        let status =
            self.error.known_code().map_or(StatusCode::INTERNAL_SERVER_ERROR, dashboard::status);
        self.with_status(status)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn theme_cookie_accepts_only_light_and_dark() {
        for (cookie, theme) in [
            ("qwerq-theme=dark", Some("dark")),
            ("a=b; qwerq-theme=light", Some("light")),
            ("qwerq-theme=auto", None),
            ("qwerq-theme=\"><script>", None),
            ("", None),
        ] {
            let headers =
                HeaderMap::from_iter([(header::COOKIE, HeaderValue::from_str(cookie).unwrap())]);
            assert_eq!(Appearance::of(&headers, false).theme, theme, "{cookie}");
        }
    }

    #[test]
    fn page_escapes_html_in_its_values() {
        let appearance = Appearance::of(&HeaderMap::new(), false);
        let hostile = "<script>alert(1)</script>\"'";
        let page = ErrorContent {
            frame: appearance.frame(hostile, Section::Queues),
            title: hostile.into(),
            text: hostile.into(),
            code: hostile.into(),
            elsewhere: String::new(),
        };
        let text = page.render().unwrap();
        assert!(!text.contains("<script>alert"), "{text}");
        assert_eq!(text.matches("aria-current=\"page\"").count(), 1);
    }
}
