//! Parses login modules in the syntax of Java's JAAS: one in `sasl.jaas.config`, or several in the sections
//! of a file. It follows Kafka's `JaasContext` step by step, so that it reads the same passwords. A setting
//! may leave out the class with its flag, and the final semicolon.
//!
//! No error repeats the text, except names of known options: anything else may be a part of a password.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

/// The flag after the name of the module. Kafka's clients treat all of them alike.
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
/// Options that an error may name. Any other word may be a part of a password whose quotes are wrong.
const OPTIONS: [&str; 2] = ["username", "password"];
/// The fix for the most frequent mistake.
const QUOTES: &str =
    "put each value, and each name with signs such as @, in quotes, and write \\\" for a quote in a value";

/// A login module. Nothing loads its class.
#[derive(Clone, PartialEq, Eq)]
pub struct Module {
    /// Its class; empty if the setting has only options.
    pub class: String,
    /// Its options, which contain passwords.
    pub options: BTreeMap<String, String>,
}

impl fmt::Debug for Module {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Module").field("class", &self.class).finish_non_exhaustive()
    }
}

/// The login module in a value of `sasl.jaas.config`.
///
/// # Errors
/// If the options are not clear.
pub fn module(text: &str) -> Result<Module, String> {
    // A quote that is not closed, or a comment, swallows the added semicolon. So a password that is cut short
    // by a slash remains an error.
    let text = format!("{};", text.trim_end());
    let mut tokens = Tokens(text.chars().peekable());

    let begins_with_option = tokens.clone().nth(1) == Some(Token::Sign('='));
    let module = if begins_with_option {
        Module { class: String::new(), options: tokens.options()? }
    } else {
        let class = tokens.next();
        tokens.module(class)?
    };

    // If the setting has a semicolon of its own, the added one remains.
    match (tokens.next(), tokens.next()) {
        (None | Some(Token::Sign(';')), None) => Ok(module),
        _ => Err("expected nothing after the semicolon: only one login module is supported".to_owned()),
    }
}

/// The login modules in a JAAS file, by the names of their sections:
/// `KafkaServer { CLASS required NAME="VALUE"; };`.
///
/// # Errors
/// If the text is no such file.
pub fn sections(text: &str) -> Result<BTreeMap<String, Vec<Module>>, String> {
    let mut tokens = Tokens(text.chars().peekable());
    let mut sections = BTreeMap::new();
    while let Some(first) = tokens.next() {
        let number = sections.len() + 1;
        let (Token::Word(name), Some(Token::Sign('{'))) = (first, tokens.next()) else {
            return Err(format!("section {number}: expected a name and a brace, such as KafkaServer {{"));
        };
        let mut modules = Vec::new();
        loop {
            match tokens.next() {
                Some(Token::Sign('}')) => break,
                None => return Err(format!("section {number}: the closing brace is missing")),
                class => {
                    modules.push(tokens.module(class).map_err(|why| format!("section {number}: {why}"))?);
                }
            }
        }
        if tokens.next() != Some(Token::Sign(';')) {
            return Err(format!("section {number}: expected a semicolon after the closing brace"));
        }
        if sections.insert(name, modules).is_some() {
            return Err(format!("section {number} has the name of an earlier one; join them"));
        }
    }
    Ok(sections)
}

/// The tokens of Java's `StreamTokenizer`, as far as they matter. Numbers are not words.
#[derive(Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    Sign(char),
}

#[derive(Clone)]
struct Tokens<'a>(Peekable<Chars<'a>>);

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        loop {
            let letter = self.0.next()?;
            match letter {
                '\0'..=' ' => {}
                '/' => self.skip_comment(),
                '"' | '\'' => return Some(Token::Word(self.quoted(letter))),
                first if begins_word(first) => {
                    let mut word = letter.to_string();
                    while let Some(next) = self.0.next_if(|next| begins_word(*next) || is_in_number(*next)) {
                        word.push(next);
                    }
                    return Some(Token::Word(word));
                }
                sign => return Some(Token::Sign(sign)),
            }
        }
    }
}

impl Tokens<'_> {
    /// Reads a module up to its semicolon, after its first token.
    fn module(&mut self, first: Option<Token>) -> Result<Module, String> {
        let Some(Token::Word(class)) = first else {
            return Err("expected the name of a login module".to_owned());
        };
        let is_flag = |word: &str| FLAGS.iter().any(|known| known.eq_ignore_ascii_case(word));
        if !matches!(self.next(), Some(Token::Word(word)) if is_flag(&word)) {
            return Err("expected the class of the login module and \"required\", without quotes or braces around them".to_owned());
        }
        Ok(Module { class, options: self.options()? })
    }

    /// Reads the options of a module up to its semicolon.
    fn options(&mut self) -> Result<BTreeMap<String, String>, String> {
        let mut options = BTreeMap::new();
        loop {
            let name = match self.next() {
                Some(Token::Word(name)) => name,
                Some(Token::Sign(';')) => return Ok(options),
                Some(Token::Sign('}')) | None => {
                    return Err(format!(
                        "the semicolon at the end is missing, or a quote is not closed; {QUOTES}"
                    ));
                }
                Some(Token::Sign(_)) => {
                    return Err(format!("unexpected character between options; {QUOTES}"));
                }
            };
            let assignment = (self.next(), self.next());
            if let (Some(Token::Sign('=')), Some(Token::Word(value))) = assignment {
                options.insert(name, value);
            } else if name == "principal"
                && matches!(assignment, (Some(Token::Sign('=')), Some(Token::Sign('*'))))
            {
                // In a broker's section of a file, this stands for all principals of a keytab.
                options.insert(name, "*".to_owned());
            } else if OPTIONS.contains(&name.as_str()) {
                return Err(format!("expected a value for {name}; {QUOTES}"));
            } else {
                return Err(format!("expected NAME=\"VALUE\" for each option; {QUOTES}"));
            }
        }
    }

    /// Skips a comment. A slash starts one, whatever follows.
    fn skip_comment(&mut self) {
        if self.0.next_if_eq(&'*').is_none() {
            while self.0.next_if(|letter| !is_end_of_line(*letter)).is_some() {}
            return;
        }
        let mut before = ' ';
        for letter in self.0.by_ref() {
            if (before, letter) == ('*', '/') {
                break;
            }
            before = letter;
        }
    }

    /// Reads a quoted text up to the closing quote, or up to the end of the line.
    fn quoted(&mut self, quote: char) -> String {
        let mut text = String::new();
        while let Some(letter) = self.0.next_if(|letter| !is_end_of_line(*letter)) {
            if letter == quote {
                break;
            }
            if letter == '\\' {
                text.extend(self.escaped());
            } else {
                text.push(letter);
            }
        }
        text
    }

    /// Reads an escape after its backslash.
    fn escaped(&mut self) -> Option<char> {
        Some(match self.0.next()? {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            first @ '0'..='7' => {
                // A byte in octal, with up to three digits.
                let more = if first <= '3' { 2 } else { 1 };
                let mut code = first.to_digit(8)?;
                for _ in 0..more {
                    let Some(digit) = self.0.next_if(|next| next.is_digit(8)) else { break };
                    code = code * 8 + digit.to_digit(8)?;
                }
                char::from_u32(code)?
            }
            other => other,
        })
    }
}

fn is_end_of_line(letter: char) -> bool {
    matches!(letter, '\n' | '\r')
}

/// Digits, dots and dashes can continue a word, but not start one.
fn is_in_number(letter: char) -> bool {
    matches!(letter, '0'..='9' | '.' | '-')
}

fn begins_word(letter: char) -> bool {
    letter.is_ascii_alphabetic() || matches!(letter, '_' | '$') || letter >= '\u{a0}'
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(text: &str) -> Result<(String, String), String> {
        let options = module(text)?.options;
        let option = |name: &str| options.get(name).cloned().unwrap_or_default();
        Ok((option("username"), option("password")))
    }

    /// The results of `JaasContext` of Kafka 4.4.0.
    #[test]
    fn options_are_read_as_by_kafkas_clients() {
        for (options, name, password) in [
            (r#"username="ops" password="ab\"cd";"#, "ops", "ab\"cd"),
            (r#"username="ops" password="ab\\cd";"#, "ops", "ab\\cd"),
            (r#"username="ops" password="ab\$cd";"#, "ops", "ab$cd"),
            (
                r#"username="ops" password="a\tb\r\f\b\a\v\0\01\377\400\x";"#,
                "ops",
                "a\tb\r\u{c}\u{8}\u{7}\u{b}\0\u{1}\u{ff} 0x",
            ),
            (r#"username="ops" password="ab\101cd\477\8";"#, "ops", "abAcd'78"),
            ("username=\"ops\" password=\"x\\\ny\";", "ops", "x\ny"),
            ("username=\"ops\" password=\"café€\";", "ops", "café€"),
            ("username=ops password=se-cr_et$1.x;", "ops", "se-cr_et$1.x"),
            ("username = \"o'ps\" password = 'se\"cret' ;", "o'ps", "se\"cret"),
            ("username=\"ops\"password=\"x\"; ", "ops", "x"),
            ("username=\"ops\" // c\n password=\"x\";", "ops", "x"),
            ("username=\"ops\" /* c */ password=a/*b*/ ;", "ops", "a"),
            ("username=\"ops\" username=\"two\" password=\"\";", "two", ""),
            ("\"username\"=\"ops\" my.password=\"no\" password=\"x\" serviceName=\"k\";", "ops", "x"),
            ("username=üser password=€x;", "üser", "€x"),
        ] {
            let text = format!("org.apache.kafka.common.security.plain.PlainLoginModule required {options}");
            assert_eq!(user(&text), Ok((name.to_owned(), password.to_owned())), "{options}");
        }
        assert_eq!(user("/* c */ \"a.B\" OPTIONAL\n password='y'\n;"), Ok((String::new(), "y".to_owned())));
    }

    #[test]
    fn the_class_and_the_final_semicolon_may_be_left_out() {
        for (text, password) in [
            (r#"a.B required username="ops" password="se cret""#, "se cret"),
            (r#"username="ops" password='username=x;';"#, "username=x;"),
            (r#"username = ops password = "a\"b""#, "a\"b"),
            ("username=ops password=secret\n", "secret"),
        ] {
            assert_eq!(user(text), Ok(("ops".to_owned(), password.to_owned())), "{text}");
        }
    }

    #[test]
    fn a_refused_setting_is_reported_without_its_password() {
        for options in [
            "username=\"ops\" password=1 secret;",
            "username=\"ops\" password=\"secret;",
            "username=\"ops\" # c\n password=\"secret\";",
            "username=\"ops\", password=\"secret\";",
            "username=\"ops\" password=;",
            "username=\"ops\" password;",
            "username=\"ops\" password=\"secret\"; a.B required;",
            "username=\"ops\" password=\"secret\";;",
            "username=\"ops\" password=\"ab\"secret\";",
            "username=\"ops\" password=\"ab\"secret;",
            "username=\"ops\" password=\"ab\"secret=;",
            "username=\"ops\" password=\"ab\" \"secret\";",
        ] {
            let error = user(&format!("a.B required {options}")).unwrap_err();
            assert!(!error.contains("secret"), "{options}: {error}");
        }
        // The message must not contain a single character of the password.
        for sign in ['%', '&', '~', '?', '§'] {
            let error = user(&format!("a.B required password=\"ab\"{sign}x\";")).unwrap_err();
            assert!(!error.contains(sign), "{error}");
        }
        let error = user("a.B needed;").unwrap_err();
        assert_eq!(
            error,
            "expected the class of the login module and \"required\", without quotes or braces around them"
        );
        for text in ["", ";", "a.B", "a.B username=ops;", "a.B sometimes;"] {
            assert!(module(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_value_that_needs_quotes_is_refused_and_never_cut_short() {
        for options in
            ["password=12345;", "password=ab/cd", "password=ab/cd;", "password=a@b", "password=\"ab\n"]
        {
            for text in [options.to_owned(), format!("a.B required {options}")] {
                assert!(module(&text).unwrap_err().ends_with(QUOTES), "{text}");
            }
        }
    }

    #[test]
    fn a_file_has_sections_with_several_modules() {
        let text = "// users\nKafkaServer {\n a.B required\n user_a='x' /* old */;\n c.D optional;\n};\n\
                    sasl_ssl.KafkaServer{a.B required user_b=\"};\";};";
        let read = sections(text).unwrap();
        let classes: Vec<_> = read["KafkaServer"].iter().map(|module| module.class.as_str()).collect();
        assert_eq!(classes, ["a.B", "c.D"]);
        assert_eq!(read["KafkaServer"][0].options["user_a"], "x");
        assert_eq!(read["sasl_ssl.KafkaServer"][0].options["user_b"], "};");
        for (text, words) in [
            ("a.B required user_a=\"secret\";", "section 1: expected a name and a brace"),
            ("K { a.B required user_a=\"secret\" };", "the semicolon at the end is missing"),
            ("K { a.B required user_a=\"secret\";", "the closing brace is missing"),
            ("K { a.B required user_a=\"secret\"; }", "a semicolon after the closing brace"),
            ("K {}; K {};", "section 2 has the name of an earlier one"),
        ] {
            let why = sections(text).unwrap_err();
            assert!(why.contains(words) && !why.contains("secret"), "{text}: {why}");
        }
    }
}
