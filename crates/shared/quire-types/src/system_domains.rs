//! The five domains of `information_schema`. Every database has them, and no catalog stores them.

use std::sync::{Arc, LazyLock};

use crate::{Collation, DomainDef, SchemaId, SqlType, TypeDef, TypeId, TypeKind};

/// The id and name of the schema `information_schema`.
pub const INFORMATION_SCHEMA: (SchemaId, &str) = (SchemaId(13_960), "information_schema");

/// The id of the first domain. Each domain is followed by its array type. Stored definitions contain these ids, so they never change.
const FIRST_ID: u32 = 14_400;
const DOMAIN_COUNT: usize = 5;

/// Whether an oid is that of a domain of `information_schema`, or of its array type.
#[inline]
pub fn is_system_domain(oid: u32) -> bool {
    (FIRST_ID..FIRST_ID + 2 * DOMAIN_COUNT as u32).contains(&oid)
}

/// Returns the definitions of the domains of `information_schema`.
pub fn system_domains() -> &'static [Arc<TypeDef>] {
    static DOMAINS: LazyLock<[Arc<TypeDef>; DOMAIN_COUNT]> = LazyLock::new(|| {
        let plain = |ty: SqlType| DomainDef { ty, over: None, collation: None, not_null: false, default: None, checks: vec![] };
        let text = |length: Option<u32>| DomainDef { collation: Collation::builtin("C").cloned(), ..plain(SqlType::Varchar(length)) };
        let check = |name: &str, sql: &str| vec![(name.to_string(), sql.to_string())];
        let is_yes_or_no = "VALUE = ANY (ARRAY['YES'::character varying, 'NO'::character varying])";
        [
            define(0, "cardinal_number", DomainDef { checks: check("cardinal_number_domain_check", "VALUE >= 0"), ..plain(SqlType::Int4) }),
            define(1, "character_data", text(None)),
            define(2, "sql_identifier", plain(SqlType::Name)),
            define(3, "time_stamp", DomainDef { default: Some("CURRENT_TIMESTAMP(2)".into()), ..plain(SqlType::Timestamptz) }),
            define(4, "yes_or_no", DomainDef { checks: check("yes_or_no_check", is_yes_or_no), ..text(Some(3)) }),
        ]
    });
    DOMAINS.as_slice()
}

fn define(ordinal: u32, name: &str, domain: DomainDef) -> Arc<TypeDef> {
    let id = TypeId(FIRST_ID + 2 * ordinal);
    Arc::new(TypeDef { id, schema: INFORMATION_SCHEMA.0, name: name.to_string(), kind: TypeKind::Domain(domain) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UserTypes;

    #[test]
    fn every_catalog_finds_the_domains_under_the_ids_that_definitions_store() {
        let types = UserTypes::default();
        let names = ["cardinal_number", "character_data", "sql_identifier", "time_stamp", "yes_or_no"];
        let ids = names.map(|name| types.named(INFORMATION_SCHEMA.0, name).map_or(0, |ty| ty.id.0));
        assert_eq!(ids, [14_400, 14_402, 14_404, 14_406, 14_408]);
        assert_eq!(types.get(TypeId(14_404)).map(|ty| ty.sql_type()), Some(SqlType::Name));
        assert_eq!(types.get(TypeId(14_405)), None);
        assert_eq!(types.named(SchemaId(2200), "yes_or_no"), None);
        assert_eq!([14_399, 14_400, 14_409, 14_410].map(is_system_domain), [false, true, true, false]);
    }
}
