//! The console: the page at `/`. Its files are served as they are. It draws `/status?recent=true`, and asks
//! `/key`.
//!
//! | file | purpose |
//! |---|---|
//! | `index.html`, `style.css`, `icon.svg` | the frame |
//! | `main.js` | asks the node every two seconds |
//! | `ask.js` | sends each request, with the user's login |
//! | `cluster.js`, `node.js`, `key.js` | the three sections |
//! | `dom.js` | builds elements. Nothing is ever parsed as HTML, and the policy of each [`Reply`] enforces that |

use super::port::Reply;

/// The file at a path, if there is one.
pub(super) fn file(path: &str) -> Option<Reply> {
    const SCRIPT: &str = "text/javascript; charset=utf-8";
    let (content_type, text) = match path {
        "/" => ("text/html; charset=utf-8", include_str!("index.html")),
        "/console/style.css" => ("text/css; charset=utf-8", include_str!("style.css")),
        "/console/icon.svg" => ("image/svg+xml", include_str!("icon.svg")),
        "/console/main.js" => (SCRIPT, include_str!("main.js")),
        "/console/ask.js" => (SCRIPT, include_str!("ask.js")),
        "/console/cluster.js" => (SCRIPT, include_str!("cluster.js")),
        "/console/node.js" => (SCRIPT, include_str!("node.js")),
        "/console/key.js" => (SCRIPT, include_str!("key.js")),
        "/console/dom.js" => (SCRIPT, include_str!("dom.js")),
        _ => return None,
    };
    Some(Reply::of(content_type, text.into()))
}
