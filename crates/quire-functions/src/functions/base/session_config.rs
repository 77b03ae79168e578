//! What functions know of their session: its configuration carries it, and no SET reaches it.

/// Puts a type into a session's configuration. A copy of that has a clone.
macro_rules! in_configuration {
    ($of:ty, $prefix:literal) => {
        impl datafusion::config::ConfigExtension for $of {
            const PREFIX: &'static str = $prefix;
        }

        impl datafusion::config::ExtensionOptions for $of {
            fn as_any(&self) -> &dyn std::any::Any {
                self
            }

            fn as_any_mut(&mut self) -> &mut dyn std::any::Any {
                self
            }

            fn cloned(&self) -> Box<dyn datafusion::config::ExtensionOptions> {
                Box::new(self.clone())
            }

            fn set(&mut self, key: &str, _: &str) -> datafusion::common::Result<()> {
                Err($crate::functions::base::native::sql_error(quire_error::SqlError::internal(format!("{key} is not set by name"))))
            }

            fn entries(&self) -> Vec<datafusion::config::ConfigEntry> {
                vec![]
            }
        }
    };
}

pub(crate) use in_configuration;
