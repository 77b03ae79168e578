//! Passes session state to functions, as extensions of DataFusion's configuration that SET cannot change.

/// Makes a type an extension of DataFusion's session configuration. Copying the configuration clones the value.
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
