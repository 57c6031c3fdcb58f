//! Which server AWS's own tools would ask for a service.

use aws_config::profile::ProfileSet;
use aws_runtime::env_config::property::PropertiesKey;
use aws_types::os_shim_internal::{Env, Fs};

use crate::{Variables, explain, files};

/// The settings about endpoints in the environment, and in a profile of `~/.aws`.
pub struct Endpoints<'a> {
    variable: Variables<'a>,
    profiles: ProfileSet,
}

impl<'a> Endpoints<'a> {
    /// Reads the named profile, or else that of `AWS_PROFILE`, or else the default one.
    ///
    /// # Errors
    /// If a file cannot be read. It may name another server, so the usual one would be a guess.
    pub fn read(profile: Option<&str>, variable: Variables<'a>) -> Result<Self, String> {
        let name = profile
            .map(str::to_owned)
            .or_else(|| variable("AWS_PROFILE"))
            .unwrap_or_else(|| "default".to_owned());
        let files = files::read(variable)?;
        let fs = Fs::from_slice(&[]);
        let env = Env::from_slice(&[]);
        let runtime =
            tokio::runtime::Builder::new_current_thread().build().map_err(|error| error.to_string())?;
        let profiles = runtime.block_on(aws_config::profile::load(&fs, &env, &files, Some(name.into())));
        Ok(Self {
            variable,
            profiles: profiles.map_err(|error| format!("a file in ~/.aws: {}", explain(&error)))?,
        })
    }

    /// The URL of `kinesis` or `dynamodb`. A configured one is not checked.
    #[must_use]
    pub fn url(&self, service: &str, region: &str) -> String {
        self.configured(service).unwrap_or_else(|| {
            // In GovCloud, the usual endpoints of these services are those for FIPS.
            let is_fips = self.is_on("use_fips_endpoint") && !region.starts_with("us-gov-");
            let fips = if is_fips { "-fips" } else { "" };
            let country = if region.starts_with("cn-") { ".cn" } else { "" };
            format!("https://{service}{fips}.{region}.amazonaws.com{country}/")
        })
    }

    /// The URL that the environment or the profile sets for a service, such as `s3`.
    #[must_use]
    pub fn configured(&self, service: &str) -> Option<String> {
        if self.is_on("ignore_configured_endpoint_urls") {
            return None;
        }
        let from_services_section = || {
            let key =
                PropertiesKey::builder().section_key("services").section_name(self.profiles.get("services")?);
            let key = key.property_name(service).sub_property_name("endpoint_url").build().ok()?;
            self.profiles.other_sections().get(&key).cloned()
        };
        (self.variable)(&format!("AWS_ENDPOINT_URL_{}", service.to_ascii_uppercase()))
            .or_else(|| (self.variable)("AWS_ENDPOINT_URL"))
            .or_else(from_services_section)
            .or_else(|| self.profiles.get("endpoint_url").filter(|url| !url.is_empty()).map(str::to_owned))
    }

    /// A switch in the profile. The variable of the same name counts more.
    fn is_on(&self, setting: &str) -> bool {
        let variable = (self.variable)(&format!("AWS_{}", setting.to_ascii_uppercase()));
        variable
            .as_deref()
            .or_else(|| self.profiles.get(setting))
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }
}
