"""The tables of TPC-C, their first rows, and the consistency conditions of the specification's clause 3.3.2.

Addresses and other columns that no transaction computes with are left out, and a customer's last name is its number.
"""

from dataclasses import dataclass

DISTRICTS = 10

TABLES = [
    "warehouse (w_id int PRIMARY KEY, w_name text, w_tax numeric(4, 4), w_ytd numeric(12, 2))",
    """district (d_w_id int REFERENCES warehouse, d_id int, d_name text, d_tax numeric(4, 4), d_ytd numeric(12, 2), d_next_o_id int,
        PRIMARY KEY (d_w_id, d_id))""",
    """customer (c_w_id int, c_d_id int, c_id int, c_first text, c_last text, c_credit text, c_discount numeric(4, 4),
        c_balance numeric(12, 2), c_ytd_payment numeric(12, 2), c_payment_cnt int, c_delivery_cnt int, c_data text,
        PRIMARY KEY (c_w_id, c_d_id, c_id), FOREIGN KEY (c_w_id, c_d_id) REFERENCES district)""",
    """history (h_c_w_id int, h_c_d_id int, h_c_id int, h_w_id int, h_d_id int, h_date timestamp, h_amount numeric(6, 2), h_data text,
        FOREIGN KEY (h_c_w_id, h_c_d_id, h_c_id) REFERENCES customer, FOREIGN KEY (h_w_id, h_d_id) REFERENCES district)""",
    """orders (o_w_id int, o_d_id int, o_id int, o_c_id int, o_entry_d timestamp, o_carrier_id int, o_ol_cnt int, o_all_local boolean,
        PRIMARY KEY (o_w_id, o_d_id, o_id), FOREIGN KEY (o_w_id, o_d_id, o_c_id) REFERENCES customer)""",
    """new_order (no_w_id int, no_d_id int, no_o_id int,
        PRIMARY KEY (no_w_id, no_d_id, no_o_id), FOREIGN KEY (no_w_id, no_d_id, no_o_id) REFERENCES orders)""",
    "item (i_id int PRIMARY KEY, i_name text, i_price numeric(5, 2))",
    """stock (s_w_id int REFERENCES warehouse, s_i_id int REFERENCES item, s_quantity int, s_ytd int, s_order_cnt int, s_remote_cnt int,
        PRIMARY KEY (s_w_id, s_i_id))""",
    """order_line (ol_w_id int, ol_d_id int, ol_o_id int, ol_number int, ol_i_id int, ol_supply_w_id int, ol_delivery_d timestamp,
        ol_quantity int, ol_amount numeric(6, 2), PRIMARY KEY (ol_w_id, ol_d_id, ol_o_id, ol_number),
        FOREIGN KEY (ol_w_id, ol_d_id, ol_o_id) REFERENCES orders, FOREIGN KEY (ol_supply_w_id, ol_i_id) REFERENCES stock)""",
]


@dataclass(frozen=True)
class Size:
    warehouses: int
    items: int
    # Of a district, which begins with one order for each.
    customers: int

    @property
    def last_names(self) -> int:
        return self.customers // 3

    @property
    def all_customers(self) -> int:
        return self.warehouses * DISTRICTS * self.customers


def definitions(size: Size) -> list[str]:
    return [
        *(f"CREATE TABLE {table}" for table in TABLES),
        f"""INSERT INTO warehouse SELECT w, 'warehouse ' || w, 0.1, {10 * DISTRICTS * size.customers}
            FROM generate_series(1, {size.warehouses}) w""",
        f"""INSERT INTO district SELECT w_id, d, 'district ' || d, 0.05, {10 * size.customers}, {size.customers + 1}
            FROM warehouse, generate_series(1, {DISTRICTS}) d""",
        f"""INSERT INTO customer SELECT d_w_id, d_id, c, md5(c::text), (c % {size.last_names})::text,
                CASE WHEN c % 10 = 0 THEN 'BC' ELSE 'GC' END, 0.2, -10, 10, 1, 0, repeat(md5(c::text), 10)
            FROM district, generate_series(1, {size.customers}) c""",
        "INSERT INTO history SELECT c_w_id, c_d_id, c_id, c_w_id, c_d_id, localtimestamp, 10, 'first' FROM customer",
        f"""INSERT INTO orders SELECT c_w_id, c_d_id, c_id, c_id, localtimestamp,
                CASE WHEN c_id <= {size.customers * 7 // 10} THEN 1 + c_id % 10 END, 5 + c_id % 11, true FROM customer""",
        "INSERT INTO new_order SELECT o_w_id, o_d_id, o_id FROM orders WHERE o_carrier_id IS NULL",
        f"INSERT INTO item SELECT i, 'item ' || i, 1 + i % 100 FROM generate_series(1, {size.items}) i",
        "INSERT INTO stock SELECT w_id, i_id, 10 + i_id % 91, 0, 0, 0 FROM warehouse, item",
        f"""INSERT INTO order_line SELECT o_w_id, o_d_id, o_id, n, 1 + (o_id * 7919 + n * 104729) % {size.items}, o_w_id,
                CASE WHEN o_carrier_id IS NOT NULL THEN o_entry_d END, 5, CASE WHEN o_carrier_id IS NULL THEN n * 10 ELSE 0 END
            FROM orders, generate_series(1, 15) n WHERE n <= o_ol_cnt""",
        "CREATE INDEX ON customer (c_w_id, c_d_id, c_last)",
        "CREATE INDEX ON orders (o_w_id, o_d_id, o_c_id)",
    ]


# The rows that violate each condition. Condition 6 implies 4. Condition 11 holds only before the first delivery.
VIOLATIONS = {
    "1": "warehouse WHERE w_ytd <> (SELECT sum(d_ytd) FROM district WHERE d_w_id = w_id)",
    "2": """district WHERE d_next_o_id - 1 <> (SELECT max(o_id) FROM orders WHERE o_w_id = d_w_id AND o_d_id = d_id)
        OR d_next_o_id - 1 <> (SELECT max(no_o_id) FROM new_order WHERE no_w_id = d_w_id AND no_d_id = d_id)""",
    "3": "(SELECT 1 FROM new_order GROUP BY no_w_id, no_d_id HAVING max(no_o_id) - min(no_o_id) + 1 <> count(*)) gaps",
    "5": """orders LEFT JOIN new_order ON no_w_id = o_w_id AND no_d_id = o_d_id AND no_o_id = o_id
        WHERE (o_carrier_id IS NULL) <> (no_o_id IS NOT NULL)""",
    "6": "orders WHERE o_ol_cnt <> (SELECT count(*) FROM order_line WHERE ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id)",
    "7": """orders JOIN order_line ON ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id
        WHERE (o_carrier_id IS NULL) <> (ol_delivery_d IS NULL)""",
    "8": "warehouse WHERE w_ytd <> (SELECT sum(h_amount) FROM history WHERE h_w_id = w_id)",
    "9": "district WHERE d_ytd <> (SELECT sum(h_amount) FROM history WHERE h_w_id = d_w_id AND h_d_id = d_id)",
    "10, given 12": """customer
        WHERE c_ytd_payment <> (SELECT sum(h_amount) FROM history WHERE h_c_w_id = c_w_id AND h_c_d_id = c_d_id AND h_c_id = c_id)""",
    "12": """customer LEFT JOIN (
            SELECT o_w_id, o_d_id, o_c_id, sum(ol_amount) AS delivered
            FROM orders JOIN order_line ON ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id
            WHERE ol_delivery_d IS NOT NULL GROUP BY o_w_id, o_d_id, o_c_id
        ) sums ON o_w_id = c_w_id AND o_d_id = c_d_id AND o_c_id = c_id
        WHERE c_balance + c_ytd_payment <> coalesce(delivered, 0)""",
}
