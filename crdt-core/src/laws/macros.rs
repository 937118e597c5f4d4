//! The macros that define tests.

/// Makes a module of tests for each type. It has one test for every [`Law`](crate::laws::Law), and one that
/// checks that the hard cases were reached.
///
/// ```
/// crdt_core::crdt_laws! {
///     set: crdt_core::OrSet<u8>,
/// }
/// # fn main() {}
/// ```
///
/// An optional first line sets the number of [`Histories`](crate::laws::Histories) for each law. The laws have
/// different histories, so together they reach more hard cases than one law does. The coverage test therefore runs at
/// least the default number.
///
/// ```
/// crdt_core::crdt_laws! {
///     histories = crdt_core::laws::Histories::new(12);
///     set: crdt_core::OrSet<u8>,
/// }
/// # fn main() {}
/// ```
#[macro_export]
macro_rules! crdt_laws {
    ($($name:ident: $subject:ty),+ $(,)?) => {
        $crate::crdt_laws! {
            histories = <$crate::laws::Histories as ::core::default::Default>::default();
            $($name: $subject),+
        }
    };
    (histories = $histories:expr; $($name:ident: $subject:ty),+ $(,)?) => {$(
        mod $name {
            #[allow(unused_imports, reason = "a subject may be spelt with a full path")]
            use super::*;

            #[test]
            fn merge_is_commutative() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::Commutative).map(|_| ())
            }

            #[test]
            fn merge_is_associative() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::Associative).map(|_| ())
            }

            #[test]
            fn merge_is_idempotent() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::Idempotent).map(|_| ())
            }

            #[test]
            fn bottom_is_the_identity() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::Bottom).map(|_| ())
            }

            #[test]
            fn merge_is_inflationary() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::Inflationary).map(|_| ())
            }

            #[test]
            fn merge_is_set_algebra_on_dots() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::SetAlgebra).map(|_| ())
            }

            #[test]
            fn a_dead_dot_stays_dead() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::DeadStaysDead).map(|_| ())
            }

            #[test]
            fn an_edit_is_the_merge_of_its_delta() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::EditIsItsDelta).map(|_| ())
            }

            #[test]
            fn deltas_in_any_order_twice_and_grouped_are_the_full_state() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::AnyOrder).map(|_| ())
            }

            #[test]
            fn lost_deltas_are_repaired() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::LossIsRepaired).map(|_| ())
            }

            #[test]
            fn a_difference_is_complete_and_minimal() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::Difference).map(|_| ())
            }

            #[test]
            fn an_edit_travels_on_every_path() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::EveryPath).map(|_| ())
            }

            #[test]
            fn a_walk_never_hides_data_that_both_ends_show() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::Walk).map(|_| ())
            }

            #[test]
            fn bytes_round_trip() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::RoundTrip).map(|_| ())
            }

            #[test]
            fn a_view_is_a_function_of_its_entries() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::View).map(|_| ())
            }

            #[test]
            fn fingerprints_tell_states_apart() -> Result<(), $crate::laws::Broken> {
                $histories.check::<$subject>($crate::laws::Law::Fingerprint).map(|_| ())
            }

            #[test]
            fn the_hard_cases_are_reached() -> Result<(), $crate::laws::Broken> {
                let coverage = $histories.max(::core::default::Default::default()).check_coverage::<$subject>()?;
                println!("{coverage}");
                Ok(())
            }
        }
    )+};
}

/// Implements [`Subject`](crate::laws::Subject) for a struct that derives `Crdt`, from the subjects of its
/// fields.
///
/// The first name is that of the new subject, and the second one is the struct. Then comes each field with
/// its subject. For a type of this crate, the subject is the type itself. For another type, it is your
/// subject for that type. If you leave out a field, it is not edited. Your own value types must implement
/// [`Sample`](crate::laws::Sample).
///
/// ```
/// use crdt_core::{Crdt, EwFlag, MvRegister, OrMap, OrSet};
///
/// #[derive(Crdt)]
/// struct Todo {
///     title: MvRegister<String>,
///     done: EwFlag,
///     tags: OrSet<String>,
/// }
///
/// crdt_core::crdt_subject! {
///     TodoLaws: Todo { title: MvRegister<String>, done: EwFlag, tags: OrSet<String> }
/// }
///
/// crdt_core::crdt_laws! {
///     todo: TodoLaws,
///     todos: OrMap<u8, TodoLaws>,
/// }
/// # fn main() -> Result<(), crdt_core::laws::Broken> {
/// #     crdt_core::laws::check::<TodoLaws>(crdt_core::laws::Law::Commutative).map(|_| ())
/// # }
/// ```
#[macro_export]
macro_rules! crdt_subject {
    ($vis:vis $name:ident: $crdt:ty { $($field:ident: $subject:ty),+ $(,)? }) => {
        #[doc = concat!("How the laws write and read a `", stringify!($crdt), "`.")]
        $vis struct $name;

        const _: () = {
            /// An edit of one field.
            #[allow(non_camel_case_types, reason = "variants are named after the fields")]
            #[derive(Clone, Debug)]
            pub enum Edit {
                $(#[doc = concat!("Of `", stringify!($field), "`.")]
                $field(<$subject as $crate::laws::Subject>::Edit),)+
            }

            impl $crate::laws::Subject for $name {
                type Crdt = $crdt;
                type Edit = Edit;
                type Shown = ($(<$subject as $crate::laws::Subject>::Shown,)+);

                fn edits() -> $crate::laws::proptest::strategy::BoxedStrategy<Edit> {
                    use $crate::laws::proptest::strategy::{Strategy as _, Union};
                    Union::new([$(<$subject as $crate::laws::Subject>::edits().prop_map(Edit::$field).boxed()),+]).boxed()
                }

                fn apply(editor: &<Self::Crdt as $crate::Crdt>::Editor<'_>, edit: &Edit) {
                    match edit {
                        $(Edit::$field(edit) => <$subject as $crate::laws::Subject>::apply(&editor.$field, edit),)+
                    }
                }

                fn show(value: &Self::Crdt) -> Self::Shown {
                    ($(<$subject as $crate::laws::Subject>::show(&value.$field),)+)
                }

                fn facts(value: &Self::Crdt) -> ::std::collections::BTreeSet<::std::string::String> {
                    let facts = [$((stringify!($field), <$subject as $crate::laws::Subject>::facts(&value.$field))),+].into_iter();
                    let of = |(field, facts): (_, ::std::collections::BTreeSet<_>)| {
                        facts.into_iter().map(move |fact: ::std::string::String| ::std::format!("{field}: {fact}"))
                    };
                    facts.flat_map(of).collect()
                }
            }
        };
    };
}
