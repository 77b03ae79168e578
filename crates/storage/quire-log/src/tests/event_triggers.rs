//! An event trigger always has its function, its owner and its database.

use quire_types::{DdlEvent, EVENT_TRIGGERS_LEVEL, EventTrigger, TriggerEnabled, system_domains};

use super::foreign::check_changes;
use super::*;

const NOTE: FunctionId = FunctionId(20_000);

fn note() -> Arc<FunctionDef> {
    Arc::new(FunctionDef::new(NOTE, SchemaId(2200), "note", FunctionType::EVENT_TRIGGER, FunctionBody::Text("BEGIN END".into())))
}

fn function_change(was: Option<Arc<FunctionDef>>, now: Option<Arc<FunctionDef>>) -> CatalogChange {
    CatalogChange::Function(FunctionChange { was, now })
}

fn event_trigger(id: u32, name: &str) -> EventTrigger {
    EventTrigger {
        id,
        database: FIRST_DATABASE.0,
        name: name.into(),
        owner: FIRST_ROLE.0,
        event: DdlEvent::CommandEnd,
        function: NOTE,
        tags: vec![],
        enabled: TriggerEnabled::Origin,
        comment: None,
    }
}

#[test]
fn an_event_trigger_keeps_its_function_and_its_owner() {
    let owner = Arc::new(RoleDef::new(RoleId(20_200), "ann"));
    let role = |was, now| CatalogChange::Access(AccessChange::Role { was, now });
    let audit = EventTrigger { owner: owner.id, ..event_trigger(20_001, "audit") };
    let without_function = "the function of event trigger \"audit\" is gone";
    let steps = vec![
        (audit.creation(), "the database or the owner of event trigger \"audit\" is gone"),
        (role(None, Some(owner.clone())), "ok"),
        (audit.creation(), without_function),
        (function_change(None, Some(note())), "ok"),
        (audit.creation(), "ok"),
        (function_change(Some(note()), None), without_function),
        (role(Some(owner.clone()), None), "a role, or what its rights are on, is gone or in use"),
        (audit.removal(), "ok"),
        (function_change(Some(note()), None), "ok"),
        (role(Some(owner), None), "ok"),
    ];
    check_changes(&mut State::new(), steps);
}

#[test]
fn of_two_changes_of_an_event_trigger_or_uses_of_a_name_the_first_wins() {
    let audit = event_trigger(20_001, "audit");
    let renamed = |to: &str| audit.change_to(event_trigger(20_001, to));
    let steps = vec![
        (function_change(None, Some(note())), "ok"),
        (audit.creation(), "ok"),
        (event_trigger(20_002, "audit").creation(), "event trigger \"audit\" already exists"),
        (event_trigger(20_001, "watch").creation(), "event trigger \"watch\" already exists"),
        (event_trigger(20_002, "watch").creation(), "ok"),
        (renamed("watch"), "event trigger \"watch\" already exists"),
        (renamed("old_audit"), "ok"),
        (renamed("new_audit"), "event trigger \"audit\" was changed by another transaction"),
        (audit.removal(), "event trigger \"audit\" was changed by another transaction"),
    ];
    check_changes(&mut State::new(), steps);
}

#[test]
fn event_triggers_and_system_domains_wait_for_their_level() {
    let needed = |change| Level::needed_by(&commit(1, 0, vec![change], vec![]));
    assert_eq!(needed(event_trigger(20_001, "audit").creation()), Level(EVENT_TRIGGERS_LEVEL));
    // The function alone is what earlier versions store too.
    assert_eq!(needed(function_change(None, Some(note()))), Level::FIFTH);
    let domain = Some(system_domains()[0].id);
    let counted = FunctionDef { returns: FunctionType::Value(SqlType::Int4, domain), ..note().as_ref().clone() };
    assert_eq!(needed(function_change(None, Some(Arc::new(counted)))), Level::ELEVENTH);
    let mut with_domain = table(T, "t");
    with_domain.columns[0].domain = domain;
    assert_eq!(needed(CatalogChange::CreateTable(with_domain.clone())), Level::ELEVENTH);
    check_changes(&mut State::new(), vec![(CatalogChange::CreateTable(with_domain), "ok")]);
}
