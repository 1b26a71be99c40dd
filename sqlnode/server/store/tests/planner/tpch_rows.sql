-- Rows with the proportions and selectivities of TPC-H, at scale 0.003. The real generator takes seconds to start.
INSERT INTO region SELECT n - 1, name
FROM unnest('{AFRICA,AMERICA,ASIA,EUROPE,MIDDLE EAST}'::text[]) WITH ORDINALITY r(name, n);
INSERT INTO nation SELECT n, coalesce(('{BRAZIL,INDIA,FRANCE,SAUDI ARABIA,KENYA,CANADA,JAPAN,GERMANY}'::text[])[n], 'N' || n), n % 5
FROM generate_series(0, 24) n;
INSERT INTO supplier SELECT n, 'S' || n, '', n % 25, '', n, CASE n WHEN 9 THEN 'Customer Complaints' ELSE '' END
FROM generate_series(0, 49) n;
INSERT INTO part SELECT n, CASE WHEN n % 19 = 0 THEN 'dark green' WHEN n % 50 = 6 THEN 'forest' ELSE 'red ' || n END, '',
    'Brand#' || n % 5 + 1 || n / 5 % 5 + 1,
    ('{ECONOMY,PROMO,MEDIUM,SMALL,LARGE,STANDARD}'::text[])[n % 6 + 1] || ' '
        || ('{ANODIZED,POLISHED,PLATED,BRUSHED,BURNISHED}'::text[])[n / 6 % 5 + 1] || ' '
        || ('{STEEL,BRASS,TIN,NICKEL,COPPER}'::text[])[n / 30 % 5 + 1],
    n % 47 + 1, ('{SM,MED,LG}'::text[])[n % 3 + 1] || ' ' || ('{CASE,BOX,BAG,JAR,PKG,PACK,CAN}'::text[])[n % 7 + 1]
FROM generate_series(0, 599) n;
INSERT INTO partsupp SELECT p, (p + s * 13) % 50, random() * 9999, random() * 1000
FROM generate_series(0, 599) p, generate_series(0, 3) s;
INSERT INTO customer SELECT n, 'C' || n, '', n % 25, n % 25 + 10 || '-1', random() * 11000 - 1000,
    ('{BUILDING,AUTOMOBILE,FURNITURE,MACHINERY,HOUSEHOLD}'::text[])[n / 25 % 5 + 1]
FROM generate_series(0, 449) n;
INSERT INTO orders SELECT n, random() * 300, ('{F,O}'::text[])[n % 2 + 1], n, date '1992-01-01' + (random() * 2400)::int,
    ('{1-URGENT,2-HIGH,3,4,5}'::text[])[n % 5 + 1], '', 0, CASE n % 90 WHEN 0 THEN 'special requests' ELSE '' END
FROM generate_series(0, 4499) n;
INSERT INTO lineitem SELECT k, p, (p + (k / 7 + line) % 4 * 13) % 50, line, ceil(random() * 56), random() * 90000,
    random() / 10, random() / 12, ('{R,A,N,N}'::text[])[(k + line) % 4 + 1], o_orderstatus, shipped,
    o_orderdate + 30 + k % 61, shipped + 1 + p % 30, ('{DELIVER IN PERSON,NONE,COD,BACK}'::text[])[k % 4 + 1],
    ('{AIR,MAIL,SHIP,RAIL,TRUCK,FOB,REG AIR}'::text[])[(k + p) % 7 + 1]
FROM (SELECT *, o_orderkey k, floor(random() * 600)::int p, o_orderdate + (random() * 120)::int shipped
      FROM orders, generate_series(0, o_orderkey % 7) line) lines
