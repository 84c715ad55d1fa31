package hub

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"carillon/internal/download"
)

// EndpointEnv is the environment variable with the address of a mirror.
const EndpointEnv = "HF_ENDPOINT"

// These defaults are those of huggingface_hub.
const (
	defaultEndpoint       = "https://huggingface.co"
	defaultResolveTimeout = 10 * time.Second
)

// New returns a client that is configured by the environment variables of huggingface_hub, such as HF_TOKEN.
// progress receives messages for the user.
func New(progress io.Writer) Client {
	caches := cmp.Or(os.Getenv("XDG_CACHE_HOME"), "~/.cache")
	home := cmp.Or(os.Getenv("HF_HOME"), filepath.Join(caches, "huggingface"))
	cache := cmp.Or(os.Getenv("HF_HUB_CACHE"), os.Getenv("HUGGINGFACE_HUB_CACHE"), filepath.Join(home, "hub"))

	// "hf auth login" stores its token in this file.
	tokenPath := cmp.Or(os.Getenv("HF_TOKEN_PATH"), filepath.Join(home, "token"))
	stored, _ := os.ReadFile(expandHome(tokenPath))

	return Client{
		Endpoint: strings.TrimSuffix(cmp.Or(os.Getenv(EndpointEnv), defaultEndpoint), "/"),
		Token:    cmp.Or(strings.TrimSpace(os.Getenv("HF_TOKEN")), strings.TrimSpace(string(stored))),
		Cache:    expandHome(cache),
		Offline:  isTrue(cmp.Or(os.Getenv("HF_HUB_OFFLINE"), os.Getenv("TRANSFORMERS_OFFLINE"))),
		Progress: progress,

		datasetsOffline: isTrue(os.Getenv("HF_DATASETS_OFFLINE")),
		noSymlinks:      isTrue(os.Getenv("HF_HUB_DISABLE_SYMLINKS")),
		resolveTimeout:  timeoutFrom("HF_HUB_ETAG_TIMEOUT", defaultResolveTimeout, progress),
		downloadTimeout: timeoutFrom("HF_HUB_DOWNLOAD_TIMEOUT", download.Silence, progress),
	}
}

// checkOnline returns an error if offline mode applies to the repository.
func (c Client) checkOnline(r Repo) error {
	switch {
	case c.Offline:
		return errors.New("offline mode is on, as with HF_HUB_OFFLINE")
	case c.datasetsOffline && r.Kind == Dataset:
		return errors.New("HF_DATASETS_OFFLINE is set")
	}
	return nil
}

func isTrue(value string) bool {
	return slices.Contains([]string{"1", "ON", "YES", "TRUE"}, strings.ToUpper(value))
}

// expandHome replaces a leading ~ by the home directory. A shell normally does this, but an environment variable that
// is set in a Dockerfile or a service's configuration arrives with the ~ still in it.
func expandHome(path string) string {
	rest, ok := strings.CutPrefix(path, "~/")
	if !ok {
		return path
	}

	home, _ := os.UserHomeDir()
	return filepath.Join(home, rest)
}

// timeoutFrom parses an environment variable as seconds. It returns fallback if the variable is unset, 0 or invalid.
func timeoutFrom(variable string, fallback time.Duration, progress io.Writer) time.Duration {
	value := cmp.Or(os.Getenv(variable), "0")

	seconds, err := strconv.ParseUint(value, 10, 32)
	if err != nil {
		fmt.Fprintf(progress, "%s is %q; expected whole seconds, so %v is used\n", variable, value, fallback)
		return fallback
	}
	return cmp.Or(time.Duration(seconds)*time.Second, fallback)
}
