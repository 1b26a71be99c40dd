//! Makes the events of a Windows console look like those of a terminal.

use ratatui::crossterm::event::{Event, KeyCode, KeyEventKind, KeyModifiers};

/// Drops the release of a key, and turns a character that was typed with AltGr into plain text.
pub(super) fn normalize(event: Event, alt_gr_is_ctrl_alt: bool) -> Option<Event> {
    let Event::Key(mut key) = event else { return Some(event) };
    let alt_gr = KeyModifiers::CONTROL | KeyModifiers::ALT;
    let is_symbol = matches!(key.code, KeyCode::Char(typed) if !typed.is_ascii_alphabetic());
    if alt_gr_is_ctrl_alt && is_symbol && key.modifiers.contains(alt_gr) {
        key.modifiers.remove(alt_gr);
    }
    (key.kind != KeyEventKind::Release).then_some(Event::Key(key))
}

#[cfg(test)]
mod tests {
    use ratatui::crossterm::event::KeyEvent;

    use super::*;

    #[test]
    fn console_key_is_typed_once_and_alt_gr_is_no_shortcut() {
        let key = |typed, modifiers, kind| Event::Key(KeyEvent::new_with_kind(KeyCode::Char(typed), modifiers, kind));
        let (none, both, press) = (KeyModifiers::NONE, KeyModifiers::CONTROL | KeyModifiers::ALT, KeyEventKind::Press);
        assert_eq!(normalize(key('a', none, KeyEventKind::Release), true), None);
        assert_eq!(normalize(key('@', both, press), true), Some(key('@', none, press)));
        assert_eq!(normalize(key('@', both, press), false), Some(key('@', both, press)));
        assert_eq!(normalize(key('h', both, press), true), Some(key('h', both, press)));
    }
}
