package dir

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"carillon/internal/testtool"
	"carillon/objstore"
)

func TestTheProbeNamesWhatTheFileSystemLacks(t *testing.T) {
	for _, tt := range []struct {
		feature string
		call    uint32
		errno   unix.Errno
	}{
		{feature: "hard links", call: unix.SYS_LINKAT, errno: unix.EPERM},
		{feature: "hard links", call: unix.SYS_LINKAT, errno: unix.EOPNOTSUPP},
		{feature: "file locks", call: unix.SYS_FLOCK, errno: unix.ENOSYS},
		{feature: "file locks", call: unix.SYS_FLOCK, errno: unix.ENOLCK},
	} {
		t.Run(tt.feature, func(t *testing.T) {
			testtool.Deny(t, tt.call, tt.errno)
			s, err := Open(t.TempDir())
			if err != nil {
				t.Fatal(err)
			}

			got := fmt.Sprint(objstore.Broken(objstore.ProbeDir(t.Context(), s)))
			if !strings.Contains(got, "has no "+tt.feature) || strings.Contains(got, "\n") {
				t.Errorf("want one line that names the feature:\n%s", got)
			}
		})
	}
}
