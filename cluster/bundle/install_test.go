package bundle

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/testtool"
)

// asOnAHost replaces the commands of the install script that need root or systemd.
const asOnAHost = `
id() { echo 0; }
getent() { :; }
systemctl() { :; }
install() {
	for last; do :; done
	case $1 in
	-d) mkdir -p "$last" ;;
	-D) printf '#!/bin/sh\n' >"$last" && chmod +x "$last" ;;
	*) [ "$3" = -g ] || cp "$3" "$last" ;;
	esac
}
`

func TestInstallKeepsWhatTheOperatorHadEditedUnderAnEarlierUnit(t *testing.T) {
	initCluster(t, bucket)
	root := t.TempDir()
	for _, dir := range []string{"etc/carillon", "etc/default", "etc/systemd/system", "run/systemd/system", "usr/local/bin"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}

	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	inRoot := strings.NewReplacer("/etc/", root+"/etc/", "/run/", root+"/run/", "/usr/local/", root+"/usr/local/")
	write("hosts/gpu1/install", asOnAHost+inRoot.Replace(read(t, "hosts/gpu1/install")))
	write("hosts/gpu1/carillon-node.service", inRoot.Replace(read(t, "hosts/gpu1/carillon-node.service")))

	const edit = "FLAGS=--devices cuda:0,1\n"
	write(root+"/etc/systemd/system/carillon-node.service", "EnvironmentFile=/etc/carillon/node.env\n")
	write(root+"/etc/carillon/node.env", "KEY=expired\n"+edit)

	for _, credentials := range []string{"KEY=writes\n", "KEY=rotated\n"} {
		write("hosts/gpu1/node.env", credentials)
		if out, err := testtool.Command(t, "sh", "hosts/gpu1/install").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}

		if got := read(t, root+"/etc/default/carillon-node"); got != edit {
			t.Errorf("the operator's file has %q, want %q", got, edit)
		}
		if got := read(t, root+"/etc/carillon/node.env"); got != credentials {
			t.Errorf("the bundle's file has %q, want %q", got, credentials)
		}
	}
}
