package backend

import (
	"strings"
	"testing"
)

func TestMemoryFromTheEnvironment(t *testing.T) {
	for text, want := range map[string]int64{"": 0, "20GB": 20e9, "0.5 GB": 5e8, "16GiB": 16 << 30} {
		t.Setenv(MemoryEnv, text)
		if got, err := memoryFromEnv(); got != want || err != nil {
			t.Errorf("%q is %d bytes, %v; want %d", text, got, err, want)
		}
	}

	for _, text := range []string{"20", "0", "-1GB", "much", "15EB"} {
		t.Setenv(MemoryEnv, text)
		_, err := Open(t.Context(), Options{Name: Go})
		if err == nil || !strings.Contains(err.Error(), MemoryEnv+` is "`+text+`"; expected`) {
			t.Errorf("%q: error %v, want one that names the variable", text, err)
		}
	}
}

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
