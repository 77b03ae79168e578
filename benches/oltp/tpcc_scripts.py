"""The five transactions of TPC-C as pgbench scripts, since a client in Python would take most of the processors' time.

The scripts have the specification's mix and no waiting times. An order's items ascend, so that no run waits for a deadlock.
"""

from .tpcc_tables import DISTRICTS, Size

LINES_MAX = 15
DISTRICT = "d_w_id = :w AND d_id = :d"
CUSTOMER = "c_w_id = :home AND c_d_id = :d AND c_id = :c_id"
LINES = "ol_w_id = :w AND ol_d_id = :d AND ol_o_id = :o_id"


def skewed(mask: int, count: int) -> str:
    """The specification's NURand, from 1 to `count`."""
    return f"(random(0, {mask}) | random(1, {count})) % {count} + 1"


def warehouse(size: Size, remote_percent: int) -> str:
    return f"CASE WHEN random(1, 100) <= {remote_percent} THEN :w % {size.warehouses} + 1 ELSE :w END"


def customer(size: Size) -> str:
    """Chooses six of ten customers by their last name: the middle one of three."""
    return rf"""\if random(1, 10) <= 6
        \set name {skewed(255, size.last_names)} - 1
        SELECT c_id FROM customer WHERE c_w_id = :home AND c_d_id = :d AND c_last = :name ORDER BY c_first LIMIT 1 OFFSET 1 \gset
        \endif"""


def order_line(size: Size, line: int) -> str:
    share = size.items // LINES_MAX
    return rf"""\if :lines >= {line}
        \set item {(line - 1) * share} + {skewed(511, share)}
        SELECT i_price * :quantity AS amount, i_name FROM item WHERE i_id = :item \gset
        SELECT s_quantity - :quantity + CASE WHEN s_quantity - :quantity < 10 THEN 91 ELSE 0 END AS rest
            FROM stock WHERE s_w_id = :supplier AND s_i_id = :item FOR UPDATE \gset
        UPDATE stock SET s_quantity = :rest, s_ytd = s_ytd + :quantity, s_order_cnt = s_order_cnt + 1
            WHERE s_w_id = :supplier AND s_i_id = :item;
        INSERT INTO order_line VALUES (:w, :d, :o_id, {line}, :item, :supplier, NULL, :quantity, :amount);
        \endif
        """


def new_order(size: Size) -> str:
    """All lines have one supplier and quantity, since pgbench 15 can crash on a script of more than 128 commands."""
    return rf"""\set lines random(5, {LINES_MAX})
        \set supplier {warehouse(size, 1)}
        \set quantity random(1, 10)
        \set rolls_back random(1, 100) = 1
        SELECT c_discount, c_last, c_credit, w_tax FROM customer JOIN warehouse ON w_id = c_w_id WHERE {CUSTOMER};
        SELECT d_tax, d_next_o_id AS o_id FROM district WHERE {DISTRICT} FOR UPDATE \gset
        UPDATE district SET d_next_o_id = :o_id + 1 WHERE {DISTRICT};
        INSERT INTO orders VALUES (:w, :d, :o_id, :c_id, localtimestamp, NULL, :lines, true);
        INSERT INTO new_order VALUES (:w, :d, :o_id);
        {"".join(order_line(size, line + 1) for line in range(LINES_MAX))}"""


def payment(size: Size) -> str:
    return rf"""\set amount random(1, 5000)
        \set home {warehouse(size, 15)}
        UPDATE warehouse SET w_ytd = w_ytd + :amount WHERE w_id = :w RETURNING w_name \gset
        UPDATE district SET d_ytd = d_ytd + :amount WHERE {DISTRICT} RETURNING d_name;
        {customer(size)}
        SELECT c_balance, c_credit, c_data FROM customer WHERE {CUSTOMER} FOR UPDATE;
        UPDATE customer SET c_balance = c_balance - :amount, c_ytd_payment = c_ytd_payment + :amount, c_payment_cnt = c_payment_cnt + 1,
            c_data = CASE c_credit WHEN 'BC' THEN left(:w_name || c_data, 500) ELSE c_data END WHERE {CUSTOMER};
        INSERT INTO history VALUES (:home, :d, :c_id, :w, :d, localtimestamp, :amount, :w_name);"""


def order_status(size: Size) -> str:
    return rf"""{customer(size)}
        SELECT c_balance, c_first, c_last FROM customer WHERE {CUSTOMER};
        SELECT o_id FROM orders WHERE o_w_id = :w AND o_d_id = :d AND o_c_id = :c_id ORDER BY o_id DESC LIMIT 1 \gset
        SELECT ol_i_id, ol_quantity, ol_amount, ol_delivery_d FROM order_line WHERE {LINES};"""


def delivery(district: int) -> str:
    return rf"""\set d {district}
        \set o_id 0
        SELECT no_o_id AS o_id FROM new_order WHERE no_w_id = :w AND no_d_id = :d ORDER BY no_o_id LIMIT 1 FOR UPDATE \aset
        \if :o_id > 0
        DELETE FROM new_order WHERE no_w_id = :w AND no_d_id = :d AND no_o_id = :o_id;
        UPDATE orders SET o_carrier_id = 1 WHERE o_w_id = :w AND o_d_id = :d AND o_id = :o_id RETURNING o_c_id AS c_id \gset
        UPDATE order_line SET ol_delivery_d = localtimestamp WHERE {LINES};
        SELECT sum(ol_amount) AS amount FROM order_line WHERE {LINES} \gset
        UPDATE customer SET c_balance = c_balance + :amount, c_delivery_cnt = c_delivery_cnt + 1 WHERE {CUSTOMER};
        \endif
        """


STOCK_LEVEL = rf"""\set threshold random(10, 20)
    SELECT d_next_o_id AS o_id FROM district WHERE {DISTRICT} \gset
    SELECT count(DISTINCT s_i_id) FROM order_line JOIN stock ON s_w_id = ol_w_id AND s_i_id = ol_i_id
        WHERE ol_w_id = :w AND ol_d_id = :d AND ol_o_id >= :o_id - 20 AND ol_o_id < :o_id AND s_quantity < :threshold;"""


def transaction(size: Size, body: str) -> str:
    return rf"""\set w random(1, {size.warehouses})
        \set home :w
        \set d random(1, {DISTRICTS})
        \set c_id {skewed(1023, size.customers)}
        \set rolls_back false
        BEGIN;
        {body}
        \if :rolls_back
        ROLLBACK;
        \else
        COMMIT;
        \endif
        """


def scripts(size: Size) -> list[tuple[str, int]]:
    """Each script with its weight."""
    deliveries = "".join(delivery(district + 1) for district in range(DISTRICTS))
    bodies = [(new_order(size), 45), (payment(size), 43), (order_status(size), 4), (deliveries, 4), (STOCK_LEVEL, 4)]
    return [(transaction(size, body), weight) for body, weight in bodies]
