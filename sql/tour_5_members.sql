-- The members change while the cluster serves clients.  beta is the leader.
\set VERBOSITY terse

-- With one member in each of three zones, the cluster survives the loss of a zone, and refuses to give that up.
SELECT quorum.set_member_zone(name, zone) FROM (VALUES ('alpha', 'a'), ('beta', 'b'), ('gamma', 'c')) AS v (name, zone);
SELECT quorum.survive('zone');
SELECT quorum.set_member_preferred('beta');
SELECT name, kind, zone, preferred FROM quorum.members ORDER BY name;
SELECT quorum.set_member_kind('gamma', 'learner');
SELECT quorum.survive('server');
SELECT quorum.set_member_preferred('beta', false);

-- gamma becomes a read replica at a remote site.
SELECT quorum.set_member_kind('gamma', 'learner');
SELECT quorum.set_member_site('beta', 'east');
SELECT quorum.set_member_site('gamma', 'west');
SELECT site, member FROM quorum.sites;
SELECT voters, quorum.health() FROM quorum.status;
SELECT severity, kind, problem FROM quorum.problems WHERE member IS NULL;

-- A witness, which stores no data, supplies the third vote.
SELECT '127.0.0.5:' || quorum_port AS address, current_setting('quorum.lease_duration') AS lease FROM quorum.members WHERE is_self \gset
\setenv ADDRESS :address
\setenv LEASE :lease
\! cd "$PG_QUORUM_SANDBOX" && pg_quorum witness -D delta --name=delta --address=$ADDRESS --lease-duration=$LEASE --token=@token >delta.log 2>&1 &
SELECT quorum.add_member('delta', :'address', kind => 'witness');
CALL wait_until($$quorum.health() = 'healthy'$$);
SELECT name, kind, site FROM quorum.members ORDER BY name;

-- gamma gets its vote back, and the witness is removed.
SELECT quorum.set_member_site('gamma', 'east');
SELECT quorum.set_member_kind('gamma', 'voter');
SELECT quorum.remove_member('delta');
CALL wait_until($$quorum.health() = 'healthy' AND quorum.lag() = 0$$);
SELECT name, kind, site FROM quorum.members ORDER BY name;
