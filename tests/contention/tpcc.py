"""The five transactions of TPC-C at READ COMMITTED, in the specification's mix and without its waiting times. It is no TPC-C result."""

import random
from decimal import Decimal

import psycopg
from harness import Connection, Failed, row, summary
from oltp.tpcc_tables import DISTRICTS, VIOLATIONS, Size, definitions

from .load import DEADLOCK, Load, running_clients

WAREHOUSES = 2
CUSTOMER = "c_w_id = %s AND c_d_id = %s AND c_id = %s"
ORDER = "o_w_id = %s AND o_d_id = %s AND o_id = %s"
LINES = "ol_w_id = %s AND ol_d_id = %s AND ol_o_id = %s"


class Terminal:
    """One transaction, for a district that is drawn at random."""

    def __init__(self, connection: Connection, draws: random.Random, size: Size) -> None:
        self.connection, self.draws, self.size = connection, draws, size
        self.warehouse = draws.randint(1, size.warehouses)
        self.district = (self.warehouse, draws.randint(1, DISTRICTS))

    def run(self) -> str:
        kinds = [self.new_order, self.payment, self.order_status, self.delivery, self.stock_level]
        [kind] = self.draws.choices(kinds, weights=[45, 43, 4, 4, 4])
        with self.connection.transaction():
            kind()
            return kind.__name__
        return "intended rollbacks"

    def execute(self, statement: str, *parameters: object) -> list[tuple]:
        cursor = self.connection.execute(statement, parameters)
        return cursor.fetchall() if cursor.description else []

    def row(self, query: str, *parameters: object) -> tuple:
        return row(self.connection, query, *parameters)

    def skewed(self, mask: int, count: int) -> int:
        """The specification's NURand, from 1 to `count`."""
        return (self.draws.randint(0, mask) | self.draws.randint(1, count)) % count + 1

    def some_warehouse(self, remote_share: float) -> int:
        return self.warehouse % self.size.warehouses + 1 if self.draws.random() < remote_share else self.warehouse

    def customer(self, district: tuple[int, int]) -> tuple[int, int, int]:
        """By number, or the middle one of those with a last name."""
        if self.draws.random() < 0.4:
            return (*district, self.skewed(1023, self.size.customers))
        name = str(self.skewed(255, self.size.last_names) - 1)
        found = self.execute("SELECT c_id FROM customer WHERE c_w_id = %s AND c_d_id = %s AND c_last = %s ORDER BY c_first", *district, name)
        return (*district, found[(len(found) - 1) // 2][0])

    def new_order(self) -> None:
        customer = self.skewed(1023, self.size.customers)
        lines = [(self.skewed(8191, self.size.items), self.some_warehouse(0.01)) for _ in range(self.draws.randint(5, 15))]
        if self.draws.random() < 0.01:
            lines[-1] = (self.size.items + 1, self.warehouse)
        self.row("SELECT w_tax FROM warehouse WHERE w_id = %s", self.warehouse)
        _, number = self.row("SELECT d_tax, d_next_o_id FROM district WHERE d_w_id = %s AND d_id = %s FOR UPDATE", *self.district)
        self.execute("UPDATE district SET d_next_o_id = %s WHERE d_w_id = %s AND d_id = %s", number + 1, *self.district)
        self.row(f"SELECT c_discount, c_last, c_credit FROM customer WHERE {CUSTOMER}", *self.district, customer)
        order, is_local = (*self.district, number), all(supplier == self.warehouse for _, supplier in lines)
        self.execute("INSERT INTO orders VALUES (%s, %s, %s, %s, localtimestamp, NULL, %s, %s)", *order, customer, len(lines), is_local)
        self.execute("INSERT INTO new_order VALUES (%s, %s, %s)", *order)
        for line, (item, supplier) in enumerate(lines, start=1):
            self.order_line((*order, line), item, supplier)

    def order_line(self, key: tuple[int, ...], item: int, supplier: int) -> None:
        prices = self.execute("SELECT i_price FROM item WHERE i_id = %s", item)
        if not prices:
            raise psycopg.Rollback
        quantity = self.draws.randint(1, 10)
        in_stock, sold = self.row("SELECT s_quantity, s_ytd FROM stock WHERE s_w_id = %s AND s_i_id = %s FOR UPDATE", supplier, item)
        left = in_stock - quantity + (91 if in_stock - quantity < 10 else 0)
        self.execute(
            """UPDATE stock SET s_quantity = %s, s_ytd = %s, s_order_cnt = s_order_cnt + 1, s_remote_cnt = s_remote_cnt + %s
            WHERE s_w_id = %s AND s_i_id = %s""",
            *(left, sold + quantity, int(supplier != self.warehouse), supplier, item),
        )
        amount = quantity * prices[0][0]
        self.execute("INSERT INTO order_line VALUES (%s, %s, %s, %s, %s, %s, NULL, %s, %s)", *key, item, supplier, quantity, amount)

    def payment(self) -> None:
        amount = Decimal(self.draws.randint(100, 500_000)).scaleb(-2)
        names = self.row("UPDATE warehouse SET w_ytd = w_ytd + %s WHERE w_id = %s RETURNING w_name", amount, self.warehouse)
        names += self.row("UPDATE district SET d_ytd = d_ytd + %s WHERE d_w_id = %s AND d_id = %s RETURNING d_name", amount, *self.district)
        home = self.some_warehouse(0.15)
        customer = self.customer(self.district if home == self.warehouse else (home, self.draws.randint(1, DISTRICTS)))
        balance, credit, data = self.row(f"SELECT c_balance, c_credit, c_data FROM customer WHERE {CUSTOMER} FOR UPDATE", *customer)
        if credit == "BC":
            data = f"{customer} {self.district} {amount} {data}"[:500]
        self.execute(
            f"""UPDATE customer SET c_balance = %s, c_ytd_payment = c_ytd_payment + %s, c_payment_cnt = c_payment_cnt + 1, c_data = %s
            WHERE {CUSTOMER}""",
            *(balance - amount, amount, data, *customer),
        )
        self.execute("INSERT INTO history VALUES (%s, %s, %s, %s, %s, localtimestamp, %s, %s)", *customer, *self.district, amount, " ".join(names))

    def order_status(self) -> None:
        customer = self.customer(self.district)
        self.row(f"SELECT c_balance, c_first, c_last FROM customer WHERE {CUSTOMER}", *customer)
        last = "SELECT o_id, o_ol_cnt FROM orders WHERE o_w_id = %s AND o_d_id = %s AND o_c_id = %s ORDER BY o_id DESC LIMIT 1"
        number, count = self.row(last, *customer)
        lines = self.execute(f"SELECT ol_i_id, ol_quantity, ol_amount, ol_delivery_d FROM order_line WHERE {LINES}", *self.district, number)
        if len(lines) != count:
            raise Failed(f"order {number} of district {self.district} has {len(lines)} lines instead of {count}")

    def delivery(self) -> None:
        carrier = self.draws.randint(1, 10)
        oldest = "SELECT no_o_id FROM new_order WHERE no_w_id = %s AND no_d_id = %s ORDER BY no_o_id LIMIT 1 FOR UPDATE"
        for district in ((self.warehouse, number) for number in range(1, DISTRICTS + 1)):
            for [number] in self.execute(oldest, *district):
                order = (*district, number)
                self.execute("DELETE FROM new_order WHERE no_w_id = %s AND no_d_id = %s AND no_o_id = %s", *order)
                [customer] = self.row(f"UPDATE orders SET o_carrier_id = %s WHERE {ORDER} RETURNING o_c_id", carrier, *order)
                self.execute(f"UPDATE order_line SET ol_delivery_d = localtimestamp WHERE {LINES}", *order)
                [amount] = self.row(f"SELECT sum(ol_amount) FROM order_line WHERE {LINES}", *order)
                credit = f"UPDATE customer SET c_balance = c_balance + %s, c_delivery_cnt = c_delivery_cnt + 1 WHERE {CUSTOMER}"
                self.execute(credit, amount, *district, customer)

    def stock_level(self) -> None:
        [following] = self.row("SELECT d_next_o_id FROM district WHERE d_w_id = %s AND d_id = %s", *self.district)
        self.row(
            """SELECT count(DISTINCT s_i_id) FROM order_line JOIN stock ON s_w_id = ol_w_id AND s_i_id = ol_i_id
            WHERE ol_w_id = %s AND ol_d_id = %s AND ol_o_id >= %s AND ol_o_id < %s AND s_quantity < %s""",
            *(*self.district, following - 20, following, self.draws.randint(10, 20)),
        )


def tpcc(load: Load) -> str:
    size = Size(WAREHOUSES, items=load.scaled(100_000), customers=load.scaled(3000, least=10))
    load.execute(*definitions(size))
    with running_clients(load, lambda connection, draws: Terminal(connection, draws, size).run(), DEADLOCK) as clients:
        clients.wait_seconds(load.seconds)
        clients.wait_for_each()
    counts = clients.total()
    with load.connect(1) as connection:
        for condition, violations in VIOLATIONS.items():
            if rows := row(connection, f"SELECT count(*) FROM {violations}")[0]:
                raise Failed(f"{rows} rows violate consistency condition {condition}")
    load.expect("SELECT count(*) FROM orders", size.all_customers + counts["new_order"])
    load.expect("SELECT count(*) FROM history", size.all_customers + counts["payment"])
    sold = f"SELECT coalesce(sum(ol_quantity), 0) FROM order_line WHERE ol_o_id > {size.customers}"
    load.expect(f"SELECT sum(s_ytd) - ({sold}) FROM stock", 0)
    return summary(counts)
