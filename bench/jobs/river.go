package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/server"
)

const riverWorkerConns = 10

var riverLogger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))

type riverArgs struct {
	Payload string `json:"p"`
}

func (riverArgs) Kind() string { return "noop" }

type riverQueue struct {
	producer   *river.Client[pgx.Tx]
	workerPool *pgxpool.Pool
}

func openRiver(ctx context.Context, dir string, c *harness.Cleanup) (queue, error) {
	url, err := startPostgres(ctx, dir, c)
	if err != nil {
		return nil, err
	}
	var pools [2]*pgxpool.Pool
	for i, size := range []int{riverWorkerConns, *pgConns} {
		if pools[i], err = pgxpool.New(ctx, fmt.Sprintf("%s&pool_min_conns=%d&pool_max_conns=%[2]d", url, size)); err != nil {
			return nil, err
		}
		c.Add(pools[i].Close)
	}
	workerPool, producerPool := pools[0], pools[1]
	migrator, err := rivermigrate.New(riverpgxv5.New(workerPool), &rivermigrate.Config{Logger: riverLogger})
	if err != nil {
		return nil, err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return nil, err
	}
	// FetchCooldown also limits how often a producer notifies the workers.
	producer, err := river.NewClient(riverpgxv5.New(producerPool), &river.Config{FetchCooldown: river.FetchCooldownMin, Logger: riverLogger})
	return riverQueue{producer, workerPool}, err
}

// startPostgres creates a database cluster in dir, starts its server and returns the connection URL.
func startPostgres(ctx context.Context, dir string, c *harness.Cleanup) (url string, err error) {
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(installed) == 0 {
		return "", errors.New("no server in /usr/lib/postgresql; install the package postgresql")
	}
	bin := filepath.Dir(installed[len(installed)-1])
	password, passwordFile, data := rand.Text(), filepath.Join(dir, "password"), filepath.Join(dir, "data")
	if err := os.WriteFile(passwordFile, []byte(password), 0o600); err != nil {
		return "", err
	}
	owner, err := chownToPostgres(dir, passwordFile)
	if err != nil {
		return "", err
	}
	initdb := exec.CommandContext(ctx, filepath.Join(bin, "initdb"), "-D", data, "-U", "bench", "--pwfile", passwordFile,
		"--auth=scram-sha-256", "--locale=C", "--encoding=UTF8")
	initdb.Dir, initdb.SysProcAttr = dir, &syscall.SysProcAttr{Credential: owner}
	if out, err := initdb.CombinedOutput(); err != nil {
		return "", fmt.Errorf("initdb: %w\n%s", err, out)
	}

	port, err := server.FreePort()
	if err != nil {
		return "", err
	}
	cmd := exec.Command(filepath.Join(bin, "postgres"), "-D", data, "-p", strconv.Itoa(port),
		"--listen_addresses=127.0.0.1", "--unix_socket_directories=", "--fsync=on", "--synchronous_commit=on",
		"--shared_buffers=512MB", "--max_wal_size=4GB", fmt.Sprintf("--max_connections=%d", *pgConns+riverWorkerConns+10))
	cmd.Dir = dir
	url = fmt.Sprintf("postgres://bench:%s@127.0.0.1:%d/postgres?sslmode=disable", password, port)
	return url, server.Start(ctx, cmd, owner, c.Add, func(ctx context.Context) error {
		conn, err := pgx.Connect(ctx, url)
		if err != nil {
			return err
		}
		return conn.Close(ctx)
	})
}

// chownToPostgres transfers the files to the user postgres and returns that user, because PostgreSQL cannot run as root.
// If this process is not root, it does nothing and returns nil.
func chownToPostgres(paths ...string) (*syscall.Credential, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		return nil, err
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	if err := errors.Join(uidErr, gidErr); err != nil {
		return nil, err
	}
	for _, path := range paths {
		if err := os.Lchown(path, uid, gid); err != nil {
			return nil, err
		}
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
}

func (r riverQueue) enqueue(ctx context.Context, j job) error {
	_, err := r.producer.Insert(ctx, riverArgs{j.payload}, nil)
	return err
}

func (r riverQueue) prefill(ctx context.Context, jobs []job) error {
	params := make([]river.InsertManyParams, len(jobs))
	for i, j := range jobs {
		params[i].Args = riverArgs{j.payload}
	}
	_, err := r.producer.InsertManyFast(ctx, params)
	return err
}

func (r riverQueue) startWorkers(ctx context.Context, handle func(string)) (func() error, error) {
	// Autovacuum does not run often enough to give the planner statistics within a turn.
	if _, err := r.workerPool.Exec(ctx, "VACUUM ANALYZE river_job"); err != nil {
		return nil, err
	}
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(_ context.Context, j *river.Job[riverArgs]) error {
		handle(j.Args.Payload)
		return nil
	}))
	client, err := river.NewClient(riverpgxv5.New(r.workerPool), &river.Config{
		FetchCooldown:     river.FetchCooldownMin,
		FetchPollInterval: 10 * time.Millisecond,
		Logger:            riverLogger,
		Queues:            map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: handlers}},
		Workers:           workers,
	})
	if err != nil {
		return nil, err
	}
	return func() error { return client.Stop(context.WithoutCancel(ctx)) }, client.Start(ctx)
}

func (r riverQueue) counts(ctx context.Context) (completed, remaining int, err error) {
	const query = "SELECT count(*) FILTER (WHERE state = 'completed'), count(*) FILTER (WHERE state <> 'completed') FROM river_job"
	err = r.workerPool.QueryRow(ctx, query).Scan(&completed, &remaining)
	return completed, remaining, err
}
