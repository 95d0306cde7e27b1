//! Enums whose values have a word for logs, metrics and the wire.

/// Creates an enum, its list and its texts from one table.
#[macro_export]
macro_rules! labelled {
    ($(#[$doc:meta])* $name:ident { $($variant:ident $label:literal $meaning:literal)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $(#[doc = $meaning] $variant,)*
        }

        impl $name {
            /// All values, in the order of their numbers.
            pub const ALL: [Self; [$($label),*].len()] = [$(Self::$variant),*];

            /// The value in one word.
            pub fn label(self) -> &'static str {
                match self { $(Self::$variant => $label,)* }
            }

            /// What has happened.
            pub fn meaning(self) -> &'static str {
                match self { $(Self::$variant => $meaning,)* }
            }
        }
    };
}
