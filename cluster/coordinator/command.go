package coordinator

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"carillon/internal/subprocess"
	"carillon/objstore/open"
)

// Command runs a coordinator as a child process of `carillon train`, and logs to stderr. It ignores the cancellation
// of ctx, and ends only when stdin closes: a signal may reach all processes of the run at once, and the coordinator
// must stay to commit the nodes' last checkpoint.
func Command(ctx context.Context, args []string, stdin io.Reader, stderr io.Writer) error {
	cfg := Config{Log: slog.New(slog.NewTextHandler(stderr, nil))}
	flags := flag.NewFlagSet("coordinator", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&cfg.ID, "id", "", "this coordinator's id in --peers")
	peers := flags.String("peers", "", "all coordinators as ID=RAFT_ADDRESS=HUB_ADDRESS, separated by commas")
	flags.StringVar(&cfg.Dir, "dir", "", "directory of the ledger")
	store := flags.String("store", "", "address of the object store: a directory, or s3://BUCKET/PREFIX")
	flags.StringVar(&cfg.OutputDir, "out", "", "directory for metrics.jsonl")

	if err := flags.Parse(args); err != nil {
		return err
	}
	if err := subprocess.RequireFlags(flags, "id", "peers", "dir", "store", "out"); err != nil {
		return err
	}

	for p := range strings.SplitSeq(*peers, ",") {
		fields := strings.Split(p, "=")
		if len(fields) != 3 {
			return fmt.Errorf("coordinator: --peers: %q is not ID=RAFT_ADDRESS=HUB_ADDRESS", p)
		}
		cfg.Peers = append(cfg.Peers, Peer{ID: fields[0], Raft: fields[1], NATS: fields[2]})
	}

	var err error
	if cfg.Store, err = open.Store(ctx, *store); err != nil {
		return err
	}

	ctx, stop := subprocess.Context(context.WithoutCancel(ctx), stdin)
	defer stop()

	c, err := Open(ctx, cfg)
	if err != nil {
		return err
	}
	return c.Run(ctx)
}
