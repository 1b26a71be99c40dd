//! Draws the app's icon, with the unread count for the tray.

use std::f64::consts::TAU;

use gtk::cairo::{self, Context, FontSlant, FontWeight, Format, ImageSurface};
use gtk::gdk::prelude::*;
use gtk::gdk_pixbuf::Pixbuf;
use gtk::{gio, glib};

const LOGO: &[u8] = include_bytes!("../../../../proto/pages/icon.svg");
const SIZE: i32 = 64;
const BADGE_RADIUS: f64 = 21.0;

/// Returns `None` if GTK has no loader for SVG.
pub(super) fn logo() -> Option<Pixbuf> {
    let stream = gio::MemoryInputStream::from_bytes(&glib::Bytes::from_static(LOGO));
    Pixbuf::from_stream_at_scale(&stream, SIZE, SIZE, true, gio::Cancellable::NONE).ok()
}

pub(super) fn tray_icon(badge: Option<&str>) -> Option<tray_icon::Icon> {
    let surface = ImageSurface::create(Format::ARgb32, SIZE, SIZE).ok()?;
    let context = Context::new(&surface).ok()?;
    context.set_source_pixbuf(&logo()?, 0.0, 0.0);
    context.paint().ok()?;
    if let Some(text) = badge {
        draw_badge(&context, text).ok()?;
    }
    // Converts Cairo's premultiplied pixels to plain RGBA.
    let pixels = gtk::gdk::pixbuf_get_from_surface(&surface, 0, 0, SIZE, SIZE)?.read_pixel_bytes();
    tray_icon::Icon::from_rgba(pixels.to_vec(), SIZE as u32, SIZE as u32).ok()
}

fn draw_badge(context: &Context, text: &str) -> Result<(), cairo::Error> {
    let centre = f64::from(SIZE) - BADGE_RADIUS;
    context.set_source_rgb(0.8, 0.1, 0.1);
    context.arc(centre, centre, BADGE_RADIUS, 0.0, TAU);
    context.fill()?;
    context.select_font_face("sans-serif", FontSlant::Normal, FontWeight::Bold);
    context.set_font_size(42.0 - 8.0 * text.len() as f64);
    let extents = context.text_extents(text)?;
    let (x, y) = (extents.x_bearing() + extents.width() / 2.0, extents.y_bearing() + extents.height() / 2.0);
    context.move_to(centre - x, centre - y);
    context.set_source_rgb(1.0, 1.0, 1.0);
    context.show_text(text)
}
