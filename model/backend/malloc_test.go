package backend

import (
	"strings"
	"testing"
)

func TestTheUsersOwnSettingsOfTheCLibraryStay(t *testing.T) {
	ours := strings.Join(tunables[:2], ":")
	arenas := ":" + tunables[3]
	for _, tt := range []struct {
		had, want string
	}{
		{"", "GLIBC_TUNABLES=" + ours + ":glibc.malloc.hugetlb=1" + arenas},
		{"glibc.rtld.nns=4", "GLIBC_TUNABLES=glibc.rtld.nns=4:" + ours + ":glibc.malloc.hugetlb=1" + arenas},
		{"glibc.malloc.hugetlb=0", "GLIBC_TUNABLES=glibc.malloc.hugetlb=0:" + ours + arenas},
	} {
		t.Setenv(tunablesVar, tt.had)
		env := MallocEnv()
		if strings.Join(env, " ") != tt.want {
			t.Errorf("with %q: %q, want %q", tt.had, env, tt.want)
		}
	}
}
