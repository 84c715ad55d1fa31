package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"carillon/run"
)

// onTerminal runs a command whose output is a pseudo-terminal, and returns what that has received.
func onTerminal(t *testing.T, body func(*cobra.Command)) string {
	t.Helper()

	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer screen.Close()

	if err := unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}

	cmd := &cobra.Command{Use: "carillon", Run: func(cmd *cobra.Command, _ []string) { body(cmd) }}
	execute(t.Context(), cmd, []string{}, nil, tty, tty)
	tty.Close()

	shown, _ := io.ReadAll(screen) // Reading ends with an error when the other side is closed.
	return strings.ReplaceAll(string(shown), "\r\n", "\n")
}

func TestATerminalGetsOnlyOurOwnControlCharacters(t *testing.T) {
	got := onTerminal(t, func(cmd *cobra.Command) {
		v := newView(cmd.ErrOrStderr())
		v.show(run.Progress{What: "reading a\n\x1b[2J.csv"})
		v.show(run.Warning{Text: "b\r\u009b"})
		v.end()

		fmt.Fprint(dataOut(cmd), "answer \x1b[2J\xe2")
	})

	const status = "reading a␊␛[2J.csv\r\x1b[K"
	if want := status + "warning: b␍\\u009b\n" + status + `answer ␛[2J\xe2`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
