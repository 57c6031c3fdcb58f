//! Colours on terminals.

use std::ffi::OsString;
use std::io;

use crate::host;
use anstyle::{AnsiColor, Style};

/// The meaning of a colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    /// Nothing.
    Plain,
    /// A column name.
    Heading,
    /// Healthy.
    Good,
    /// Needs attention.
    Warning,
    /// Wrong.
    Bad,
}

/// Whether there are colours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Palette {
    Plain,
    Coloured,
}

impl Palette {
    /// The palette for standard output.
    pub(crate) fn for_stdout() -> Self {
        Self::choose(host::is_terminal(&io::stdout()), |name| std::env::var_os(name))
    }

    /// The palette for standard error.
    pub(crate) fn for_stderr() -> Self {
        Self::choose(host::is_terminal(&io::stderr()), |name| std::env::var_os(name))
    }

    /// Coloured if it is a terminal, unless `NO_COLOR` has a value (<https://no-color.org>).
    fn choose(is_terminal: bool, variable: impl Fn(&str) -> Option<OsString>) -> Self {
        let forbidden = variable("NO_COLOR").is_some_and(|value| !value.is_empty());
        let dumb = variable("TERM").is_some_and(|terminal| terminal == "dumb");
        if is_terminal && !forbidden && !dumb { Self::Coloured } else { Self::Plain }
    }

    pub(crate) fn paint(self, text: &str, tone: Tone) -> String {
        let style = match (self, tone) {
            (Self::Plain, _) | (_, Tone::Plain) => return text.to_owned(),
            (Self::Coloured, Tone::Heading) => Style::new().bold(),
            (Self::Coloured, Tone::Good) => AnsiColor::Green.on_default(),
            (Self::Coloured, Tone::Warning) => AnsiColor::Yellow.on_default(),
            (Self::Coloured, Tone::Bad) => AnsiColor::Red.on_default(),
        };
        format!("{style}{text}{style:#}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_no_color_with_a_value_switches_colours_off() {
        let palette = |is_terminal, set: &[(&str, &str)]| {
            let value =
                |name: &str| set.iter().find(|(known, _)| *known == name).map(|(_, value)| value.into());
            Palette::choose(is_terminal, value)
        };
        assert_eq!(palette(true, &[]), Palette::Coloured);
        assert_eq!(palette(true, &[("NO_COLOR", "")]), Palette::Coloured);
        assert_eq!(palette(true, &[("NO_COLOR", "1")]), Palette::Plain);
        assert_eq!(palette(true, &[("TERM", "dumb")]), Palette::Plain);
        assert_eq!(palette(false, &[]), Palette::Plain);
    }
}
