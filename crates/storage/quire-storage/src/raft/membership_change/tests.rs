use super::*;

fn address(id: u64) -> String {
    format!("host-{id}:7101")
}

/// Returns a group of three voters, one learner and one removed node, in which all members respond.
fn group() -> Group {
    Group {
        addresses: (1..=4).map(|id| (id, address(id))).collect(),
        voters: BTreeSet::from([1, 2, 3]),
        is_changing: false,
        removed: BTreeSet::from([9]),
        up: (1..=4).collect(),
        behind: BTreeMap::from([(1, 0), (2, 3), (3, 0), (4, 0)]),
    }
}

fn add(ids: &[u64]) -> MembershipRequest {
    MembershipRequest { add: ids.iter().map(|id| (*id, address(*id))).collect(), ..MembershipRequest::default() }
}

fn remove(ids: &[u64]) -> MembershipRequest {
    MembershipRequest { remove: ids.iter().copied().collect(), ..MembershipRequest::default() }
}

fn change(voters: &[u64], forget: &[u64]) -> Result<Step, String> {
    Ok(Step::Change { voters: voters.iter().copied().collect(), forget: forget.iter().copied().collect() })
}

#[test]
fn a_new_node_is_invited_catches_up_and_votes() {
    let (mut group, wish) = (group(), add(&[5]));
    let waits = |entries| Ok(Step::Wait(BTreeMap::from([(5, LearnerLag { entries, is_up: true })])));
    assert_eq!(next(&group, &wish), Ok(Step::Invite(wish.add.clone())));
    group.addresses.insert(5, address(5));
    group.up.insert(5);
    assert_eq!(next(&group, &wish), waits(None));
    group.behind.insert(5, BEHIND_MAX + 1);
    assert_eq!(next(&group, &wish), waits(Some(BEHIND_MAX + 1)));
    assert_eq!(next(&group, &MembershipRequest { readers: true, ..wish.clone() }), waits(Some(BEHIND_MAX + 1)));
    group.behind.insert(5, 10);
    assert_eq!(next(&group, &MembershipRequest { readers: true, ..wish.clone() }), Ok(Step::Done));
    assert_eq!(next(&group, &wish), change(&[1, 2, 3, 5], &[]));
    group.voters.insert(5);
    group.is_changing = true;
    assert_eq!(next(&group, &wish), change(&[1, 2, 3, 5], &[]), "it was cut short");
    group.is_changing = false;
    assert_eq!(next(&group, &wish), Ok(Step::Done));
}

#[test]
fn nodes_go_one_by_one_together_or_in_exchange() {
    assert_eq!(next(&group(), &remove(&[3])), change(&[1, 2], &[]));
    assert_eq!(next(&group(), &remove(&[2, 3, 4])), change(&[1], &[4]));
    assert_eq!(next(&group(), &remove(&[9])), Ok(Step::Done), "it has gone");
    assert_eq!(next(&group(), &MembershipRequest { remove: BTreeSet::from([3]), ..add(&[4]) }), change(&[1, 2, 4], &[]));
}

#[test]
fn what_would_harm_the_group_is_refused() {
    let refused = |group: &Group, wish: &MembershipRequest, why: &str| {
        let answer = next(group, wish);
        assert!(answer.as_ref().is_err_and(|reason| reason.contains(why)), "{wish:?}: {answer:?}");
    };
    refused(&group(), &MembershipRequest::default(), "say which");
    refused(&group(), &add(&[9]), "not given again");
    refused(
        &group(),
        &MembershipRequest { add: BTreeMap::from([(2, "else:1".into())]), ..MembershipRequest::default() },
        "node 2 is at host-2:7101",
    );
    refused(
        &group(),
        &MembershipRequest { add: BTreeMap::from([(5, address(2))]), ..MembershipRequest::default() },
        "the address of node 2",
    );
    refused(&group(), &MembershipRequest { remove: BTreeSet::from([5]), ..add(&[5]) }, "at once");
    refused(&group(), &MembershipRequest { readers: true, ..add(&[2]) }, "node 2 votes");
    refused(&group(), &remove(&[7]), "no node 7");
    refused(&group(), &remove(&[1, 2, 3]), "needs a node that votes");
    let one_is_down = Group { up: BTreeSet::from([1, 2]), ..group() };
    refused(&one_is_down, &remove(&[2]), "nodes 1, 3 would vote, and only 1 of them can now");
    assert_eq!(next(&one_is_down, &remove(&[3])), change(&[1, 2], &[]));
}
