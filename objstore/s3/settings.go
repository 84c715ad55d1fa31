package s3

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/ini.v1"
)

// awsEndpoint is the default endpoint.
const awsEndpoint = "https://s3.amazonaws.com"

// settings are the connection settings. They come from the Address, the AWS_* environment variables and
// ~/.aws/config, in this order of precedence.
type settings struct{ endpoint, region, caBundle string }

// complete returns the address's settings. Missing ones are taken from the environment and the config file.
func (a Address) complete() (settings, error) {
	p, err := readProfile()
	if err != nil {
		return settings{}, err
	}

	s := settings{
		endpoint: cmp.Or(a.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), p.endpoint),
		region:   cmp.Or(a.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), p.region),
		caBundle: cmp.Or(os.Getenv("AWS_CA_BUNDLE"), p.caBundle),
	}

	if s.endpoint != "" && !strings.HasSuffix(s.endpoint, ".amazonaws.com") {
		// Servers other than AWS accept us-east-1 as a default. AWS needs none, because minio-go looks up the region.
		s.region = cmp.Or(s.region, "us-east-1")
	}
	s.endpoint = cmp.Or(s.endpoint, awsEndpoint)
	return s, nil
}

// readProfile reads the settings of the current profile (AWS_PROFILE) from the config file, if
// there is one. (The client library reads the credentials, from this file and from
// ~/.aws/credentials.)
func readProfile() (settings, error) {
	home, _ := os.UserHomeDir() // The path is empty if the home directory is unknown.
	path := cmp.Or(os.Getenv("AWS_CONFIG_FILE"), filepath.Join(home, ".aws", "config"))
	f, err := ini.LoadSources(ini.LoadOptions{Loose: true, SkipUnrecognizableLines: true}, path)
	if err != nil {
		// The library's error quotes lines of the file, which may contain secrets.
		return settings{}, fmt.Errorf("%s cannot be parsed", path)
	}

	section := f.Section("default")
	if name := os.Getenv("AWS_PROFILE"); name != "" && name != "default" {
		section = f.Section("profile " + name)
	}

	return settings{
		endpoint: section.Key("endpoint_url").String(),
		region:   section.Key("region").String(),
		caBundle: section.Key("ca_bundle").String(),
	}, nil
}
