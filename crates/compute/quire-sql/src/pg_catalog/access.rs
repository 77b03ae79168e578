//! Roles, owners and privileges in the system catalogs, and the functions that query them.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::prelude::SessionContext;
use quire_error::{quoted, sqlstate};
use quire_settings::postgres_version::PostgresVersion;
use quire_settings::{limits, locale, public_owner, stored_settings};
use quire_types::{
    Access, Catalog, ColumnId, FIRST_ROLE, FunctionId, Grant, MAINTAINER, ObjectKind, PUBLIC, Reg, Rights, RightsTarget, RoleDef, RoleId,
    SchemaId, ServerId, TableId,
};

use crate::SqlError;
use crate::base::builtin::{DATABASE_OWNER, INFORMATION_SCHEMA, PG_CATALOG};
use crate::names::materialized_views::{plain_tables, plain_views};
use crate::names::required_rights::secrets_refusal;
use crate::names::servers;
use crate::pg_catalog::functions::object_names;
use crate::pg_catalog::functions::object_names::schema_oid;
use crate::pg_catalog::functions::udf::{Body, argument, oids, register_all, text_of, wrong_argument};
use crate::pg_catalog::rows::{Row, int, oid, oids as oid_list, text, texts, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::database_oid;
use crate::postgres::oids::{database_of_oid, membership_oid, schema_name};
use crate::transaction::scope::ScopeCell;

/// Resolves a role name in an `aclitem` to its id.
pub(super) fn role_of_name(access: &Access, name: &str) -> Option<RoleId> {
    if name == DATABASE_OWNER.1 { Some(DATABASE_OWNER.0) } else { access.role_named(name).map(|role| role.id) }
}

/// Formats a grant as an `aclitem`: `role=privileges/grantor`, with a star after each grantable privilege.
fn item(access: &Access, grant: &Grant) -> String {
    let name = |role: RoleId| if role == PUBLIC { String::new() } else { quoted(&role_name(access, role.0.into())) };
    let mut rights = String::new();
    for (right, letter, _) in grant.rights.each() {
        rights.push(letter);
        if grant.grantable.contains(right) {
            rights.push('*');
        }
    }
    format!("{}={rights}/{}", name(grant.to), name(grant.by))
}

/// Formats grants as an ACL. The clients of PostgreSQL 15 are not shown MAINTAIN.
fn items(access: &Access, grants: &[Grant], version: PostgresVersion) -> ScalarValue {
    let known = if version == PostgresVersion::V15 { !Rights::MAINTAIN } else { !Rights::NONE };
    let shown = grants.iter().map(|grant| Grant { rights: grant.rights & known, ..*grant });
    texts(shown.filter(|grant| !grant.rights.is_empty()).map(|grant| item(access, &grant)))
}

/// Returns the ACL of an object other than a relation, which is the same in all versions, or `None` if it has its default privileges.
pub(super) fn rights_on(catalog: &Catalog, target: RightsTarget) -> Option<ScalarValue> {
    rights_in_version(catalog, target, PostgresVersion::V18)
}

/// Returns an object's ACL as a catalog column value, or `None` if the object has only its default privileges.
pub(super) fn rights_in_version(catalog: &Catalog, target: RightsTarget, version: PostgresVersion) -> Option<ScalarValue> {
    let is_said = catalog.access.grants.contains_key(&target) || matches!(target, RightsTarget::Schema(id) if id.is_initial());
    let (owner, shown) = (catalog.owner_of(target), shown_owner(catalog, target));
    let as_shown = |role: RoleId| if role == owner { shown } else { role };
    let grants = catalog.grants_on(target);
    let grants: Vec<Grant> = grants.iter().map(|grant| Grant { to: as_shown(grant.to), by: as_shown(grant.by), ..*grant }).collect();
    is_said.then(|| items(&catalog.access, &grants, version))
}

/// Returns the owner that the catalogs show for an object: `pg_database_owner` for the schema `public` while the database's owner owns it,
/// unless ALTER SCHEMA has named an owner, and otherwise the actual owner.
fn shown_owner(catalog: &Catalog, target: RightsTarget) -> RoleId {
    let owner = catalog.owner_of(target);
    let is_public = |id: &SchemaId| catalog.schemas.get(id).is_some_and(|schema| schema.name == "public");
    let is_first = matches!(&target, RightsTarget::Schema(id) if is_public(id))
        && !catalog.databases.get(&catalog.database).is_some_and(|database| public_owner::is_named(database));
    if is_first && owner == catalog.owner_of(RightsTarget::Database(catalog.database)) { DATABASE_OWNER.0 } else { owner }
}

/// Returns the oid of an object's owner, as a catalog column value.
pub(super) fn owner(catalog: &Catalog, target: RightsTarget) -> ScalarValue {
    oid(shown_owner(catalog, target).0)
}

pub(super) fn owner_name(catalog: &Catalog, target: RightsTarget) -> ScalarValue {
    text(role_name(&catalog.access, shown_owner(catalog, target).0.into()))
}

fn moment(at: Option<i64>) -> ScalarValue {
    ScalarValue::TimestampMicrosecond(at, Some("UTC".into()))
}

fn config(settings: &[(String, String)]) -> Option<ScalarValue> {
    (!settings.is_empty()).then(|| texts(stored_settings::shown(settings)))
}

/// Returns the rows of `pg_roles`, or with `shows_passwords` those of `pg_authid`, which include password verifiers.
pub(super) fn roles(catalog: &Catalog, shows_passwords: bool) -> Vec<Row> {
    let row = |role: &RoleDef| {
        let mut row = Row::from([
            ("oid", oid(role.id.0)),
            ("rolname", text(&role.name)),
            ("rolsuper", truth(role.superuser)),
            ("rolinherit", truth(role.inherits)),
            ("rolcreaterole", truth(role.creates_roles)),
            ("rolcreatedb", truth(role.creates_databases)),
            ("rolcanlogin", truth(role.logs_in)),
            ("rolreplication", truth(role.replicates)),
            ("rolbypassrls", truth(role.bypasses_row_security)),
            ("rolconnlimit", int(role.connection_limit.map_or(-1, i64::from))),
            ("rolvaliduntil", moment(role.valid_until)),
        ]);
        match shows_passwords {
            true => row.insert("rolpassword", ScalarValue::Utf8(role.password.as_ref().map(|password| password.0.clone()))),
            false => {
                row.insert("rolpassword", text("********"));
                config(&role.settings).into_iter().for_each(|config| row.insert("rolconfig", config));
            }
        }
        row
    };
    let database_owner = RoleDef::new(DATABASE_OWNER.0, DATABASE_OWNER.1);
    catalog.access.roles.values().map(|role| row(role)).chain([row(&database_owner)]).collect()
}

/// Returns the rows of `pg_user`, or with `shows_passwords` those of `pg_shadow`, which include password verifiers.
pub(super) fn users(catalog: &Catalog, shows_passwords: bool) -> Vec<Row> {
    let row = |role: &RoleDef| {
        let password = if shows_passwords { role.password.as_ref().map(|password| password.0.clone()) } else { Some("********".into()) };
        let mut row = Row::from([
            ("usename", text(&role.name)),
            ("usesysid", oid(role.id.0)),
            ("usecreatedb", truth(role.creates_databases)),
            ("usesuper", truth(role.superuser)),
            ("userepl", truth(role.replicates)),
            ("usebypassrls", truth(role.bypasses_row_security)),
            ("passwd", ScalarValue::Utf8(password)),
            ("valuntil", moment(role.valid_until)),
        ]);
        config(&role.settings).into_iter().for_each(|config| row.insert("useconfig", config));
        row
    };
    catalog.access.roles.values().filter(|role| role.logs_in).map(|role| row(role)).collect()
}

/// Returns the rows of `pg_group`.
pub(super) fn groups(catalog: &Catalog) -> Vec<Row> {
    let members = |group: RoleId| catalog.access.members.keys().filter(move |(of, _)| *of == group).map(|(_, member)| i64::from(member.0));
    let groups = catalog.access.roles.values().filter(|role| !role.logs_in);
    let row =
        |role: &RoleDef| Row::from([("groname", text(&role.name)), ("grosysid", oid(role.id.0)), ("grolist", oid_list(members(role.id)))]);
    groups.map(|role| row(role)).collect()
}

/// Returns the rows of `pg_auth_members`.
pub(super) fn members(catalog: &Catalog, version: PostgresVersion) -> Vec<Row> {
    let access = &catalog.access;
    let members = access.members.iter().map(|((group, member), membership)| {
        let is_shown = version == PostgresVersion::V15 || is_restorable_grantor(access, *group, membership.grantor);
        let grantor = if is_shown { membership.grantor } else { FIRST_ROLE.0 };
        Row::from([
            ("oid", oid(membership_oid(*group, *member))),
            ("roleid", oid(group.0)),
            ("member", oid(member.0)),
            ("grantor", oid(grantor.0)),
            ("admin_option", truth(membership.admin)),
            ("inherit_option", truth(access.roles.get(member).is_some_and(|role| membership.is_inherited_by(role)))),
            ("set_option", truth(membership.set)),
        ])
    });
    members.collect()
}

/// Whether a role has the admin option on a group, by grants that form no circle. PostgreSQL 18 has no other grantors than these and the
/// bootstrap superuser, and its `pg_dumpall` fails on others.
fn is_restorable_grantor(access: &Access, group: RoleId, grantor: RoleId) -> bool {
    let admin = |role: RoleId| access.members.get(&(group, role)).filter(|membership| membership.admin);
    let chain = std::iter::successors(admin(grantor), |membership| admin(membership.grantor));
    (1..=access.members.len()).contains(&chain.take(access.members.len() + 1).count())
}

/// Returns the rows of `pg_db_role_setting`: the initial settings for the sessions of each role and database.
pub(super) fn role_settings(catalog: &Catalog) -> Vec<Row> {
    let row = |database, role, settings: &[(String, String)]| {
        Some(Row::from([("setdatabase", database), ("setrole", role), ("setconfig", config(settings)?)]))
    };
    let roles = catalog.access.roles.values().filter_map(|role| row(oid(0), oid(role.id.0), &role.settings));
    let databases = catalog.databases.values().filter_map(|database| {
        let settings: Vec<_> = locale::other_settings(database).map(|(name, value)| (name.clone(), limits::shown(name, value))).collect();
        row(oid(database_oid(database.id)), oid(0), &settings)
    });
    roles.chain(databases).collect()
}

/// Returns the rows of `pg_default_acl`.
pub(super) fn defaults(catalog: &Catalog, version: PostgresVersion) -> Vec<Row> {
    let rows = catalog.own_defaults().enumerate().map(|(position, (of, grants))| {
        let kind = match of.kind {
            ObjectKind::Sequence => "S",
            ObjectKind::Function => "f",
            ObjectKind::Type => "T",
            ObjectKind::Schema => "n",
            ObjectKind::Table | ObjectKind::Database | ObjectKind::Column | ObjectKind::Server => "r",
        };
        Row::from([
            // Default privileges have no ids. The position is stable while the definitions are.
            ("oid", oid(1 + position as i64)),
            ("defaclrole", oid(of.owner.0)),
            ("defaclnamespace", oid(of.schema.map_or(0, |schema| schema.0))),
            ("defaclobjtype", text(kind)),
            ("defaclacl", items(&catalog.access, grants, version)),
        ])
    });
    rows.collect()
}

/// Returns a copy of the catalog with only the relations that a role has a privilege on, for `information_schema`.
pub(super) fn visible_to(role: RoleId, catalog: &Catalog) -> Catalog {
    let mut visible = catalog.clone();
    let sees = |id: TableId, kind: ObjectKind| {
        let on = RightsTarget::Relation(id);
        !catalog.rights_of(role, on, kind.rights() & !Rights::MAINTAIN | Rights::OWNERSHIP).is_empty()
            || granted_columns(catalog, id).any(|on| !catalog.rights_of(role, on, ObjectKind::Column.rights()).is_empty())
    };
    visible.tables.retain(|id, _| sees(*id, ObjectKind::Table));
    visible.views.retain(|id, _| sees(*id, ObjectKind::Table));
    visible.sequences.retain(|id, _| sees(*id, ObjectKind::Sequence));
    visible
}

/// Lists the columns of a relation that have grants of their own.
fn granted_columns(catalog: &Catalog, id: TableId) -> impl Iterator<Item = RightsTarget> {
    catalog.access.grants.of(RightsTarget::Relation(id)).map(|(on, _)| *on).filter(|on| matches!(on, RightsTarget::Column(..)))
}

// --- information_schema -------------------------------------------------------------------------

/// Returns the rows of `information_schema.table_privileges`, or with `of_columns` those of `column_privileges`.
pub(super) fn privileges(catalog: &Catalog, of_columns: bool) -> Vec<Row> {
    let access = &catalog.access;
    let name = |role: RoleId| if role == PUBLIC { "PUBLIC".to_string() } else { access.name_of(role) };
    let mut rows = vec![];
    let tables = plain_tables(catalog).map(|t| {
        let columns = t.columns.iter().map(|column| (column.id, column.name.as_str())).collect::<Vec<_>>();
        (t.id, t.schema, t.name.as_str(), columns)
    });
    let views = plain_views(catalog).map(|v| {
        let columns = v.columns.iter().zip(1..).map(|((name, _), number)| (ColumnId(number), name.as_str())).collect();
        (v.id, v.schema, v.name.as_str(), columns)
    });
    for (id, schema, table, columns) in tables.chain(views) {
        let whole = catalog.grants_on(RightsTarget::Relation(id));
        let mut add = |grant: &Grant, column: Option<&str>| {
            // The standard's views do not list MAINTAIN.
            let rights = grant.rights & if column.is_some() { ObjectKind::Column.rights() } else { Rights::TABLE_WITHOUT_MAINTAIN };
            for (right, _, privilege) in rights.each() {
                // An owner may always grant privileges.
                let is_grantable = grant.grantable.contains(right) || grant.to == catalog.owner_of(RightsTarget::Relation(id));
                let yes = |yes| text(if yes { "YES" } else { "NO" });
                let mut row = Row::from([
                    ("grantor", text(name(grant.by))),
                    ("grantee", text(name(grant.to))),
                    ("table_catalog", text(catalog.own_name())),
                    ("table_schema", text(schema_name(catalog, schema))),
                    ("table_name", text(table)),
                    ("privilege_type", text(privilege)),
                    ("is_grantable", yes(is_grantable)),
                ]);
                match column {
                    Some(column) => row.insert("column_name", text(column)),
                    None => row.insert("with_hierarchy", yes(right == Rights::SELECT)),
                }
                rows.push(row);
            }
        };
        if !of_columns {
            whole.iter().for_each(|grant| add(grant, None));
            continue;
        }
        for (column, column_name) in columns {
            let own = catalog.access.grants.get(&RightsTarget::Column(id, column));
            whole.iter().chain(own.into_iter().flat_map(|grants| grants.iter())).for_each(|grant| add(grant, Some(column_name)));
        }
    }
    rows
}

/// Returns the rows of `enabled_roles` and `applicable_roles` in `information_schema`: the roles whose privileges `role` has.
pub(super) fn enabled_roles(catalog: &Catalog, role: RoleId) -> Vec<Row> {
    let access = &catalog.access;
    let enabled = access.roles.values().filter(|of| access.has_rights_of(role, of.id));
    enabled
        .map(|of| Row::from([("role_name", text(&of.name)), ("grantee", text(access.name_of(role))), ("is_grantable", text("NO"))]))
        .collect()
}

// --- functions ----------------------------------------------------------------------------------

pub(super) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    let functions: Vec<(&'static str, DataType, Body)> = vec![
        ("acldefault", DataType::Utf8, default_rights),
        ("pg_get_userbyid", DataType::Utf8, |cell, args, _| {
            let (catalog, ids) = (cell.catalog(), cast(argument(args, 0)?, &DataType::Int64).map_err(wrong_argument)?);
            let name = |id: Option<i64>| id.map(|id| role_name(&catalog.access, id));
            Ok(Arc::new(ids.as_primitive::<Int64Type>().iter().map(name).collect::<StringArray>()))
        }),
        ("has_table_privilege", DataType::Boolean, |cell, args, rows| on_relations(cell, args, rows, ObjectKind::Table, false)),
        ("has_sequence_privilege", DataType::Boolean, |cell, args, rows| on_relations(cell, args, rows, ObjectKind::Sequence, false)),
        ("has_any_column_privilege", DataType::Boolean, |cell, args, rows| on_relations(cell, args, rows, ObjectKind::Column, true)),
        ("has_column_privilege", DataType::Boolean, on_columns),
        ("has_schema_privilege", DataType::Boolean, |cell, args, rows| {
            on(cell, args, rows, ObjectKind::Schema, |seen, name| match name {
                Name::Oid(id) => Ok(u32::try_from(id).ok().map(|id| RightsTarget::Schema(SchemaId(id)))),
                Name::Text(name) => {
                    let id = schema_oid(&name, seen.catalog)?;
                    Ok(u32::try_from(id).ok().map(|id| RightsTarget::Schema(SchemaId(id))))
                }
            })
        }),
        ("has_database_privilege", DataType::Boolean, |cell, args, rows| {
            on(cell, args, rows, ObjectKind::Database, |seen, name| match name {
                Name::Oid(id) => Ok(database_of_oid(id).filter(|id| seen.catalog.databases.contains_key(id)).map(RightsTarget::Database)),
                Name::Text(name) => match seen.catalog.database_named(&name) {
                    Some(database) => Ok(Some(RightsTarget::Database(database.id))),
                    None => Err(SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))),
                },
            })
        }),
        ("has_function_privilege", DataType::Boolean, |cell, args, rows| {
            on(cell, args, rows, ObjectKind::Function, |seen, name| {
                let oid = match name {
                    Name::Oid(oid) => oid,
                    Name::Text(name) => object_names::oid_of(seen, Reg::Procedure, &name)?,
                };
                let id = u32::try_from(oid).ok().map(FunctionId);
                Ok(id.and_then(|id| seen.catalog.function_target(id)))
            })
        }),
        ("has_server_privilege", DataType::Boolean, |cell, args, rows| {
            on(cell, args, rows, ObjectKind::Server, |seen, name| match name {
                Name::Oid(id) => Ok(u32::try_from(id).ok().map(|id| RightsTarget::Server(seen.catalog.database, ServerId(id)))),
                Name::Text(name) => servers::named(&name, seen.catalog).map(|server| Some(server.rights_target())),
            })
        }),
        ("pg_has_role", DataType::Boolean, has_role),
    ];
    register_all(context, cell, functions);
}

fn role_name(access: &Access, id: i64) -> String {
    let role = u32::try_from(id).ok().map(RoleId);
    if role == Some(DATABASE_OWNER.0) {
        return DATABASE_OWNER.1.to_string();
    }
    let role = role.and_then(|role| access.roles.get(&role));
    role.map_or_else(|| format!("unknown (OID={id})"), |role| role.name.clone())
}

/// Implements `acldefault(kind, owner)`: the privileges on an object before any GRANT or REVOKE.
fn default_rights(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let kinds = text_of(argument(args, 0)?)?;
    let owners = cast(argument(args, 1)?, &DataType::Int64).map_err(wrong_argument)?;
    let (catalog, version) = (cell.catalog(), cell.settings().lock().postgres_version());
    let rights = kinds.as_string::<i32>().iter().zip(owners.as_primitive::<Int64Type>()).map(|(kind, owner)| {
        let (everybody, own) = match kind? {
            "r" if version == PostgresVersion::V15 => ("", "arwdDxt"),
            "r" => ("", "arwdDxtm"),
            "s" => ("", "rwU"),
            "d" => ("Tc", "CTc"),
            "f" => ("X", "X"),
            "l" | "T" => ("U", "U"),
            "L" => ("", "rw"),
            "n" => ("", "UC"),
            "t" => ("", "C"),
            "F" | "S" => ("", "U"),
            _ => return Some("{}".to_string()),
        };
        let owner = quoted(&role_name(&catalog.access, owner?));
        let everybody = if everybody.is_empty() { String::new() } else { format!("={everybody}/{owner},") };
        Some(format!("{{{everybody}{owner}={own}/{owner}}}"))
    });
    Ok(Arc::new(rights.collect::<StringArray>()))
}

/// An argument of a privilege function such as `has_table_privilege`: an oid or a name.
enum Name {
    Oid(i64),
    Text(String),
}

fn names(array: &ArrayRef) -> Result<Vec<Option<Name>>, SqlError> {
    if array.data_type().is_numeric() {
        let numbers = cast(array, &DataType::Int64).map_err(wrong_argument)?;
        return Ok(numbers.as_primitive::<Int64Type>().iter().map(|id| id.map(Name::Oid)).collect());
    }
    let name = |name: &str| name.parse().map_or_else(|_| Name::Text(name.to_string()), Name::Oid);
    Ok(text_of(array)?.as_string::<i32>().iter().map(|text| text.map(name)).collect())
}

fn role_of(access: &Access, name: &Name) -> Result<RoleId, SqlError> {
    match name {
        Name::Oid(id) => Ok(RoleId(u32::try_from(*id).unwrap_or(u32::MAX))),
        Name::Text(name) if name == "public" => Ok(PUBLIC),
        Name::Text(name) => {
            let role = access.role_named(name).map(|role| role.id);
            role.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist")))
        }
    }
}

/// Parses a privilege list such as `SELECT, INSERT WITH GRANT OPTION` into privileges with their grant options. Fails with 22023 for a
/// privilege that this kind of object lacks.
fn asked(text: &str, kind: ObjectKind) -> Result<Vec<(Rights, bool)>, SqlError> {
    let one = |text: &str| {
        let upper = text.trim().to_uppercase();
        let (name, grantable) = upper.strip_suffix(" WITH GRANT OPTION").map_or((upper.as_str(), false), |name| (name.trim_end(), true));
        let name = if name == "TEMP" { "TEMPORARY" } else { name };
        let right = Rights::ALL.into_iter().find(|(right, _, called)| *called == name && kind.rights().contains(*right));
        let right = right.map(|(right, ..)| (right, grantable));
        right.ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unrecognized privilege type: \"{}\"", text.trim())))
    };
    text.split(',').map(one).collect()
}

/// Whether a role has any of the wanted privileges on an object. Returns `None` if the object does not exist.
fn holds(catalog: &Catalog, role: RoleId, target: RightsTarget, wanted: &[(Rights, bool)]) -> Option<bool> {
    if !catalog.has_target(target) {
        return None;
    }
    let has = |(right, grantable): &(Rights, bool)| match grantable {
        true => catalog.grantable_by(role, target, *right),
        false => catalog.rights_of(role, target, *right),
    };
    Some(wanted.iter().any(|wanted| !has(wanted).is_empty()))
}

/// Splits the optional role argument off a privilege function's arguments. Returns the role for each row, by default the current role, and
/// the remaining arguments.
fn asked_roles<'a>(
    cell: &ScopeCell,
    args: &'a [ArrayRef],
    others: usize,
    rows: usize,
) -> Result<(Vec<Option<RoleId>>, &'a [ArrayRef]), SqlError> {
    let access = &cell.catalog().access;
    match args.len() {
        n if n == others => Ok((vec![Some(cell.identity()?.current); rows], args)),
        n if n == others + 1 => {
            let roles = names(&args[0])?.into_iter().map(|name| name.map(|name| role_of(access, &name)).transpose());
            Ok((roles.collect::<Result<_, _>>()?, &args[1..]))
        }
        n => Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("a function about rights does not take {n} arguments"))),
    }
}

fn on(
    cell: &ScopeCell,
    args: &[ArrayRef],
    rows: usize,
    kind: ObjectKind,
    find: impl Fn(&VisibleCatalog<'_>, Name) -> Result<Option<RightsTarget>, SqlError>,
) -> Result<ArrayRef, SqlError> {
    let (roles, args) = asked_roles(cell, args, 2, rows)?;
    let (scope, path) = (cell.get(), cell.settings().lock().search_path());
    let seen = VisibleCatalog::of(cell, &scope, &path);
    let wanted = text_of(argument(args, 1)?)?;
    let mut out = vec![];
    for ((name, role), wanted) in names(argument(args, 0)?)?.into_iter().zip(roles).zip(wanted.as_string::<i32>()) {
        let (Some(name), Some(role), Some(wanted)) = (name, role, wanted) else {
            out.push(None);
            continue;
        };
        let wanted = asked(wanted, kind)?;
        let target = find(&seen, name)?;
        // The system schemas are not in the catalog, and every role may use them.
        let is_system = [PG_CATALOG, INFORMATION_SCHEMA].map(RightsTarget::Schema).iter().any(|schema| target.as_ref() == Some(schema));
        out.push(match is_system {
            true => Some(wanted.iter().any(|(right, grantable)| *right == Rights::USAGE && !grantable)),
            // Nor are most built-in functions, and every role may call them.
            false if kind == ObjectKind::Function && target.is_none() => Some(wanted.iter().any(|(_, grantable)| !grantable)),
            false => target.and_then(|target| holds(seen.catalog, role, target, &wanted)),
        });
    }
    Ok(Arc::new(BooleanArray::from(out)))
}

fn on_relations(cell: &ScopeCell, args: &[ArrayRef], rows: usize, kind: ObjectKind, any_column: bool) -> Result<ArrayRef, SqlError> {
    let (roles, args) = asked_roles(cell, args, 2, rows)?;
    let (scope, path) = (cell.get(), cell.settings().lock().search_path());
    let seen = VisibleCatalog::of(cell, &scope, &path);
    let (ids, wanted) = (oids(&seen, argument(args, 0)?)?, text_of(argument(args, 1)?)?);
    let mut out = vec![];
    for ((id, role), wanted) in ids.iter().zip(roles).zip(wanted.as_string::<i32>()) {
        let (Some(id), Some(role), Some(wanted)) = (id, role, wanted) else {
            out.push(None);
            continue;
        };
        let wanted = asked(wanted, kind)?;
        let Some(id) = u32::try_from(id).ok().map(TableId).filter(|id| seen.catalog.id_taken(*id)) else {
            out.push(on_system_relation(seen.catalog, id, role, &wanted));
            continue;
        };
        let mut targets = vec![RightsTarget::Relation(id)];
        if any_column {
            targets.extend(granted_columns(seen.catalog, id));
        }
        out.push(Some(targets.into_iter().any(|target| holds(seen.catalog, role, target, &wanted) == Some(true))));
    }
    Ok(Arc::new(BooleanArray::from(out)))
}

/// Whether a role has any of the wanted privileges on a system relation. Every role may read system relations, except those with passwords.
fn on_system_relation(catalog: &Catalog, id: i64, role: RoleId, wanted: &[(Rights, bool)]) -> Option<bool> {
    let relation = crate::pg_catalog::row_cache::system_relation(id)?;
    let is_open = secrets_refusal(relation.name).is_none();
    let reads = wanted.iter().any(|(right, grantable)| *right == Rights::SELECT && !grantable);
    let maintains = wanted.contains(&(Rights::MAINTAIN, false)) && catalog.access.has_rights_of(role, MAINTAINER);
    Some(catalog.access.is_superuser(role) || is_open && reads || maintains)
}

fn on_columns(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let (roles, args) = asked_roles(cell, args, 3, rows)?;
    let (scope, path) = (cell.get(), cell.settings().lock().search_path());
    let seen = VisibleCatalog::of(cell, &scope, &path);
    let (ids, columns) = (oids(&seen, argument(args, 0)?)?, names(argument(args, 1)?)?);
    let wanted = text_of(argument(args, 2)?)?;
    let mut out = vec![];
    for (((id, role), column), wanted) in ids.iter().zip(roles).zip(columns).zip(wanted.as_string::<i32>()) {
        let (Some(id), Some(role), Some(column), Some(wanted)) = (id, role, column, wanted) else {
            out.push(None);
            continue;
        };
        let wanted = asked(wanted, ObjectKind::Column)?;
        let Some(id) = u32::try_from(id).ok().map(TableId).filter(|id| seen.catalog.id_taken(*id)) else {
            out.push(on_system_relation(seen.catalog, id, role, &wanted));
            continue;
        };
        let Some(column) = column_of(seen.catalog, id, &column) else {
            out.push(match column {
                Name::Oid(_) => None,
                Name::Text(name) => {
                    let table = seen.catalog.called(RightsTarget::Relation(id)).1;
                    return Err(SqlError::new(
                        sqlstate::UNDEFINED_COLUMN,
                        format!("column \"{name}\" of relation \"{table}\" does not exist"),
                    ));
                }
            });
            continue;
        };
        let on_whole = holds(seen.catalog, role, RightsTarget::Relation(id), &wanted) == Some(true);
        out.push(Some(on_whole || holds(seen.catalog, role, RightsTarget::Column(id, column), &wanted) == Some(true)));
    }
    Ok(Arc::new(BooleanArray::from(out)))
}

fn column_of(catalog: &Catalog, id: TableId, name: &Name) -> Option<ColumnId> {
    let of_table = catalog.tables.get(&id).map(|table| table.columns.iter().map(|c| (c.id, c.name.as_str())).collect::<Vec<_>>());
    let of_view = || Some(catalog.views.get(&id)?.columns.iter().zip(1..).map(|((name, _), n)| (ColumnId(n), name.as_str())).collect());
    let columns = of_table.or_else(of_view)?;
    match name {
        Name::Oid(number) => columns.get(usize::try_from(*number).ok()?.checked_sub(1)?).map(|(id, _)| *id),
        Name::Text(name) => columns.iter().find(|(_, column)| column == name).map(|(id, _)| *id),
    }
}

/// Implements `pg_has_role([user,] role, privilege)`.
fn has_role(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let (roles, args) = asked_roles(cell, args, 2, rows)?;
    let (catalog, wanted) = (cell.catalog(), text_of(argument(args, 1)?)?);
    let access = &catalog.access;
    let mut out = vec![];
    for ((of, role), wanted) in names(argument(args, 0)?)?.into_iter().zip(roles).zip(wanted.as_string::<i32>()) {
        let (Some(of), Some(role), Some(wanted)) = (of, role, wanted) else {
            out.push(None);
            continue;
        };
        let of = role_of(access, &of)?;
        let upper = wanted.trim().to_uppercase();
        let is_admin = || access.is_superuser(role) || access.members.get(&(of, role)).is_some_and(|membership| membership.admin);
        out.push(Some(match upper.as_str() {
            "USAGE" => access.has_rights_of(role, of),
            "SET" => access.may_become(role, of),
            "MEMBER" => access.is_member(role, of),
            _ if upper.ends_with("WITH GRANT OPTION") || upper.ends_with("WITH ADMIN OPTION") => is_admin(),
            _ => return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unrecognized privilege type: \"{wanted}\""))),
        }));
    }
    Ok(Arc::new(BooleanArray::from(out)))
}
