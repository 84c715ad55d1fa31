package ledger

import (
	"context"
	"log/slog"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// logWriter forwards raft's log lines, which look like "time [LEVEL]  raft: text: key=value", to slog. They are
// useful only for debugging, so errors and warnings are logged as Info, and everything else as Debug.
type logWriter struct{ log *slog.Logger }

func (w logWriter) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	level := slog.LevelDebug

	if _, rest, ok := strings.Cut(text, "["); ok {
		name, message, _ := strings.Cut(rest, "]")
		text = strings.TrimSpace(message)
		if name == "ERROR" || name == "WARN" {
			level = slog.LevelInfo // A normal election logs a dozen errors and warnings.
		}
	}

	w.log.Log(context.Background(), level, text)
	return len(line), nil
}

// nullLogger discards raft-wal's log lines, which only repeat its errors.
func nullLogger() hclog.Logger { return hclog.NewNullLogger() }
