// sql.go postgres|pgx migrate|write: a client of 526_sandbox_frameworks.pl, with lib/pq or pgx
package main

import (
	"database/sql"
	"log"
	"os"

	_ "github.com/jackc/pgx/v4/stdlib"
	_ "github.com/lib/pq"
)

func main() {
	table := "go_" + os.Args[1]
	statements := map[string]string{"migrate": "CREATE TABLE " + table + " (id serial)", "write": "INSERT INTO " + table + " DEFAULT VALUES"}
	database, err := sql.Open(os.Args[1], os.Getenv("DATABASE_URL"))
	if err == nil {
		_, err = database.Exec(statements[os.Args[2]])
	}
	if err != nil {
		log.Fatal(err)
	}
}
