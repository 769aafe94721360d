// recipe.go: runs a transaction on the present leader.  Version 5 of pgx has the import path github.com/jackc/pgx/v5.
package main

import (
	"context"
	"os"
	"regexp"
	"time"

	"github.com/jackc/pgx/v4"
)

var database = os.Getenv("DATABASE") // pg_quorum uri
var hostList = regexp.MustCompile(`([^@/,]+),([^/]+)/`)
var connection *pgx.Conn

// transaction runs work in a transaction; again on a new connection when this one has ended.
func transaction(work func(context.Context, pgx.Tx) error) error {
	for until := time.Now().Add(30 * time.Second); ; time.Sleep(100 * time.Millisecond) {
		err := try(work)
		ended := connection == nil || connection.IsClosed()
		if err == nil || !ended || time.Now().After(until) {
			return err
		}
	}
}

// Version 4 of pgx gives up at a host that does not answer, so the next attempt begins with another host.
func connect() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if connection, err = pgx.Connect(ctx, database); err != nil {
		database = hostList.ReplaceAllString(database, "$2,$1/")
	}
	return err
}

func try(work func(context.Context, pgx.Tx) error) error {
	if connection == nil || connection.IsClosed() {
		if err := connect(); err != nil {
			return err
		}
	}
	// The timeout ends the wait for a lost or frozen server.  It must be longer than the longest transaction.
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	tx, err := connection.Begin(ctx)
	if err != nil {
		return err
	}
	defer tx.Rollback(ctx)
	if err = work(ctx, tx); err != nil {
		return err
	}
	return tx.Commit(ctx)
}
