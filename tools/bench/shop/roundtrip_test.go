package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"trivet/bench/internal/systems"
)

// The statements are those of docs/sql.md. The test is in this module because it can start PostgreSQL.
func TestATableSurvivesLoadAndExport(t *testing.T) {
	ctx, program := t.Context(), systems.Trivet{Binary: testBinary, Single: true}
	postgres, err := systems.Postgres{}.Start(ctx, systems.Env{Dir: postgresDir(t)})
	require.NoError(t, err)
	defer postgres.Close()
	cluster, err := program.Start(ctx, systems.Env{Dir: t.TempDir()})
	require.NoError(t, err)
	defer cluster.Close()
	db, err := pgx.Connect(ctx, postgres.Endpoints()[0])
	require.NoError(t, err)
	defer db.Close(ctx)
	sql := func(statements string) {
		_, err := db.Exec(ctx, statements)
		require.NoError(t, err)
	}
	rowsOf := func(table string) (lines string) {
		require.NoError(t, db.QueryRow(ctx, `SELECT string_agg(row_to_json(t)::text, e'\n' ORDER BY id) FROM `+table+" t").Scan(&lines))
		return lines
	}
	throughTrivet := func(input []byte, loadFlags, exportFlags, copyFrom string) {
		file := filepath.Join(t.TempDir(), "rows")
		require.NoError(t, os.WriteFile(file, input, 0o600))
		_, err := program.Run(ctx, cluster, append([]string{"load", file}, strings.Fields(loadFlags)...)...)
		require.NoError(t, err)
		output, err := program.Run(ctx, cluster, strings.Fields("export "+exportFlags)...)
		require.NoError(t, err)
		_, err = db.PgConn().CopyFrom(ctx, bytes.NewReader(output), copyFrom)
		require.NoError(t, err)
	}
	sql(`CREATE TABLE source (id bigint, amount numeric, note text, ok boolean, born date, seen timestamptz, tags text[], doc jsonb);
		CREATE TABLE from_json (LIKE source); CREATE TABLE from_csv (LIKE source); CREATE TABLE raw (j jsonb);
		SET timezone = 'America/Sao_Paulo';
		INSERT INTO source VALUES
			(9223372036854775807, 12345678901234567890.123456789010, e'a,"b"\r\n\\.\n\t\x01é😀', true, '1990-05-17', '2026-07-01 12:00:00.123456+02', '{a,"b c",NULL}', '{"n": [1.50, "\\"]}'),
			(-1, -0.10, '=1+1', false, '2018-11-04', '1969-12-31 23:59:59Z', '{}', '[]'),
			(2, 0, '', NULL, NULL, NULL, NULL, '{}'), (3, NULL, '01067', NULL, NULL, NULL, NULL, NULL), (4, NULL, NULL, NULL, NULL, NULL, NULL, NULL)`)
	want := rowsOf("source")

	throughTrivet([]byte(want), "--key json/{id}", "json/", `COPY raw FROM STDIN CSV QUOTE e'\x01' DELIMITER e'\x02'`)
	sql("INSERT INTO from_json SELECT r.* FROM raw, jsonb_populate_record(NULL::from_json, j) r")
	require.Equal(t, want, rowsOf("from_json"))

	var csv bytes.Buffer
	_, err = db.PgConn().CopyTo(ctx, &csv, "COPY source TO STDOUT CSV HEADER")
	require.NoError(t, err)
	throughTrivet(csv.Bytes(), "--key csv/{id} --timezone Europe/Berlin --type id=integer,amount=decimal,ok=boolean,born=date,seen=time,doc=json",
		"csv/ --format raw-csv --columns id,amount,note,ok,born,seen,tags,doc", "COPY from_csv FROM STDIN CSV HEADER")
	require.Equal(t, want, rowsOf("from_csv"))
}
