\dp office.(readers|bodies|papers_id_seq)
\ddp
\dn+ office
SELECT relname, relrowsecurity, relforcerowsecurity, reloptions FROM pg_class WHERE relname IN ('papers', 'readers', 'bodies') ORDER BY 1;
SELECT polname, polcmd, polpermissive, description FROM pg_policy LEFT JOIN pg_description ON objoid = oid ORDER BY 1;
SELECT typacl, proacl FROM pg_type, pg_proc WHERE typname = 'state' AND proname = 'total';
SET ROLE g_clerk;
SELECT body, office.total(), has_schema_privilege('public', 'USAGE') FROM office.bodies;
