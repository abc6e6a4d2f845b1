// Go's database/sql. The argument chooses the driver: pgx or libpq.
package main

import (
	"database/sql"
	"fmt"
	"log"
	"os"
	"time"

	_ "github.com/jackc/pgx/v4/stdlib"
	_ "github.com/lib/pq"
)

var name = os.Args[1]
var rest, _ = time.ParseDuration(os.Getenv("REST_MS") + "ms")

func writeAndRead(db *sql.DB, worker int, n int) (result string, err error) {
	tx, err := db.Begin()
	if err != nil {
		return
	}
	defer tx.Rollback()
	_, err = tx.Exec("insert into written (client, worker, n) values ('"+name+"', $1, $2)", worker, n)
	if err != nil {
		return
	}
	if err = tx.Commit(); err != nil {
		return
	}
	query := "select client || ':' || n from written where client = '" + name + "' and worker = $1 and n = $2"
	err = db.QueryRow(query, worker, n).Scan(&result)
	return
}

func work(db *sql.DB, worker int) {
	for n := 1; ; n++ {
		if result, err := writeAndRead(db, worker, n); err != nil {
			fmt.Printf("error %d %d %q\n", worker, n, err)
		} else {
			fmt.Println("ok", worker, n, result)
		}
		time.Sleep(rest)
	}
}

func main() {
	drivers := map[string]string{"pgx": "pgx", "libpq": "postgres"}
	url := os.Getenv("DATABASE_URL")
	if os.Getenv("OWN_SETTINGS") != "" {
		url += "?search_path=tenant&default_transaction_isolation=repeatable%20read&statement_timeout=47000"
	}
	db, err := sql.Open(drivers[name], url)
	if err != nil {
		log.Fatal(err)
	}
	go work(db, 1)
	go work(db, 2)
	work(db, 3)
}
