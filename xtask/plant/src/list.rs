//! Declares lists of faults.

/// A list of faults, as [`faults!`](crate::faults) declares it.
pub trait PlantedFault: Copy + Eq + Send + Sync + 'static {
    /// Every fault there is.
    const ALL: &'static [Self];

    /// Its name on a command line.
    fn name(self) -> &'static str;

    /// What the code does wrong, in a sentence.
    fn about(self) -> &'static str;
}

/// Declares an enum `Fault` with the edits that plant each fault.
///
/// ```
/// synod_plant::faults! {
///     /// Commits entries of earlier terms by counting replicas (figure 8).
///     CommitOlderTerm = "commit-older-term" breaks "leader completeness"
///         edit("replica::followers::advance_commit", "replica.log.term_at(reached) == Some(term)", "true");
/// }
///
/// assert_eq!(Fault::from_name("commit-older-term"), Some(Fault::CommitOlderTerm));
/// assert_eq!(Fault::CommitOlderTerm.edits().len(), 1);
/// ```
#[macro_export]
macro_rules! faults {
    ($(
        #[doc = $about:literal]
        $variant:ident = $name:literal breaks $invariant:literal
            $(edit($function:literal, $original:literal, $replacement:literal))+;
    )*) => {
        /// A planted fault, with the name under which the checkers know it.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Fault {
            $(#[doc = $about] $variant,)*
        }

        impl $crate::PlantedFault for Fault {
            const ALL: &'static [Self] = Self::ALL;

            fn name(self) -> &'static str {
                self.name()
            }

            fn about(self) -> &'static str {
                self.about()
            }
        }

        #[allow(dead_code, reason = "the build script and the checkers use different parts")]
        impl Fault {
            /// Every fault there is. The position in this list is the fault's number.
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];

            /// Its name on a command line.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// What the code does wrong, in a sentence.
            pub const fn about(self) -> &'static str {
                match self { $(Self::$variant => $about.trim_ascii(),)* }
            }

            /// The property that it breaks.
            pub const fn breaks(self) -> &'static str {
                match self { $(Self::$variant => $invariant,)* }
            }

            /// The changes to the source that plant it.
            pub const fn edits(self) -> &'static [$crate::Edit] {
                match self { $(Self::$variant => &[$(
                    $crate::Edit {
                        fault: Self::$variant as u32,
                        name: $name,
                        function: $function,
                        original: $original,
                        replacement: $replacement,
                    },
                )+],)* }
            }

            /// The edits of all faults.
            pub fn all_edits() -> Vec<$crate::Edit> {
                Self::ALL.iter().flat_map(|fault| fault.edits()).copied().collect()
            }

            /// The fault of this name.
            pub fn from_name(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|fault| fault.name() == name)
            }

            /// Runs `body` with this fault active on this thread.
            pub fn during<T>(self, body: impl FnOnce() -> T) -> T {
                $crate::with(Some(self as u32), body)
            }
        }
    };
}
