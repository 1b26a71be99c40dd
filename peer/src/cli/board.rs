//! The `board` command: summarizes, exports, draws on and clears the open pool's whiteboard.

use std::io::IsTerminal;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;

use super::confirm::confirm;
use super::daemon_commands::unexpected_reply_error;
use super::local_client::{LocalClient, ReplyReader, disconnected_error};
use super::{Context, paths, print, search};
use crate::api::{ApiError, BoardRequest, BoardView, ErrorCode, Reply, ReplyBody, Request};

/// Maximum number of strokes sent without a reply. Pipelining lets them share one disk write.
const STROKES_IN_FLIGHT_MAX: usize = 64;

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  rockpool board                     count strokes by person
  rockpool board export plan.svg
  rockpool web                       view it and draw by hand")]
pub(super) struct BoardArgs {
    #[command(subcommand)]
    command: Option<BoardCommand>,
}

#[derive(Subcommand, Debug)]
enum BoardCommand {
    /// Export the board as an unencrypted SVG image
    Export {
        /// A new file, created readable only by you [default: standard output]
        #[arg(value_parser = paths::value_parser())]
        file: Option<PathBuf>,
    },
    /// Draw strokes from standard input, one JSON object per line
    #[command(after_help = r##"Example:
  echo '{"colour":"#1d5fd1","width":12,"points":[0,0,128, 400,200,255]}' | rockpool board draw

A point is x, y and pressure (0 to 255; at 128 the line has its width), and a stroke has up to 2000.
Lengths are in quarters of a pixel: widths up to 1024, x and y within a million of the middle."##)]
    Draw,
    /// Erase your newest stroke
    Undo,
    /// Erase all your strokes
    Clear {
        /// Erase everyone's strokes (owners and admins only)
        #[arg(long)]
        everybody: bool,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

pub(super) async fn run(context: &Context, args: BoardArgs) -> Result<(), ApiError> {
    let mut local = LocalClient::connect(&context.home).await?;
    match args.command {
        None => {}
        Some(BoardCommand::Export { file }) => return export_svg(context, local, file).await,
        Some(BoardCommand::Draw) => return draw_from_stdin(context, local).await,
        Some(BoardCommand::Undo) => drop(local.request_and_wait(Request::Board(BoardRequest::Undo), drop).await?),
        Some(BoardCommand::Clear { everybody, yes }) => {
            let whose = if everybody { "everybody's" } else { "all your" };
            confirm(context, &format!("Erase {whose} strokes from the board, for good?"), yes)?;
            local.request_and_wait(Request::Board(BoardRequest::Clear { everybody }), drop).await?;
        }
    }
    print_summary(context, local).await
}

async fn print_summary(context: &Context, mut local: LocalClient) -> Result<(), ApiError> {
    let mut drawn = match local.request_and_wait(Request::Board(BoardRequest::Changes { since: None }), drop).await? {
        Reply::Board(BoardView::Changes { stretches, .. }) => stretches,
        other => return Err(unexpected_reply_error(&other)),
    };
    drawn.retain(|it| it.strokes > 0);
    drawn.sort_by_key(|it| std::cmp::Reverse(it.strokes));
    let count: usize = drawn.iter().map(|it| it.strokes).sum();
    let devices: Vec<_> = drawn.iter().map(|it| json!({ "by": it.by, "strokes": it.strokes })).collect();
    context.print(&json!({ "strokes": count, "devices": devices }), |_| {
        match count {
            0 => say!("The board is empty. To draw on it: rockpool web"),
            _ => say!("{count} {} on the board", print::plural(count, "stroke is", "strokes are")),
        }
        drawn.iter().for_each(|it| say!("{:>7}  {}", it.strokes, print::format_device(&it.by)));
    });
    Ok(())
}

async fn export_svg(context: &Context, mut local: LocalClient, file: Option<PathBuf>) -> Result<(), ApiError> {
    let (mut svg, mut after) = (String::new(), None);
    loop {
        match local.request_and_wait(Request::Board(BoardRequest::Svg { after }), drop).await? {
            Reply::Board(BoardView::Svg { front, back, next }) => {
                svg.insert_str(0, &front);
                svg.push_str(&back);
                after = next;
            }
            other => return Err(unexpected_reply_error(&other)),
        }
        if after.is_none() {
            break;
        }
    }
    match file.filter(|file| file.as_os_str() != "-") {
        None => context.print(&json!({ "svg": svg }), |_| say!("{}", svg.trim_end())),
        Some(file) => {
            search::write_new_private_file(context, &file, svg.lines().map(str::to_owned))?;
            context.print(&json!({ "file": file.to_string_lossy() }), |_| {
                say!("The board is in {}", print::format_path(&file))
            });
        }
    }
    Ok(())
}

async fn draw_from_stdin(context: &Context, local: LocalClient) -> Result<(), ApiError> {
    if super::output_redirect::is_active() {
        return Err(ApiError::new(ErrorCode::Invalid, "it reads a pipe, so run it in a shell: rockpool board draw"));
    }
    if std::io::stdin().is_terminal() {
        let why = "this takes strokes from a pipe (see: rockpool board draw --help). To draw by hand: rockpool web";
        return Err(ApiError::new(ErrorCode::Invalid, why));
    }
    let ((mut answers, mut requests), mut count) = (local.split(), 0);
    for line in
        std::io::stdin().lines().filter(|line| !line.as_ref().is_ok_and(|line| rockpool_text::trim(line).is_empty()))
    {
        count += 1;
        let ink = line.and_then(|line| Ok(serde_json::from_str(rockpool_text::trim(&line))?)).map_err(|error| {
            ApiError::new(ErrorCode::Invalid, format!("stroke {count}: {error} (see: rockpool board draw --help)"))
        })?;
        requests.send(Request::Board(BoardRequest::Draw(ink))).await?;
        if count > STROKES_IN_FLIGHT_MAX {
            await_stroke_reply(&mut answers).await?;
        }
    }
    for _ in 0..count.min(STROKES_IN_FLIGHT_MAX) {
        await_stroke_reply(&mut answers).await?;
    }
    context.print(&json!({ "drawn": count }), |_| say!("Drew {count} {}", print::plural(count, "stroke", "strokes")));
    Ok(())
}

async fn await_stroke_reply(answers: &mut ReplyReader) -> Result<(), ApiError> {
    let line = answers.next().await?.ok_or_else(disconnected_error)?;
    match line.body {
        ReplyBody::Error(error) => Err(ApiError::new(error.code, format!("stroke {}: {error}", line.id))),
        _ => Ok(()),
    }
}
