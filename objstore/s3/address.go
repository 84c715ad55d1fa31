package s3

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Address identifies a bucket, a key prefix in it, and the options for connecting. Its text form is a URL:
//
//	s3://BUCKET[/PREFIX][?endpoint=URL&region=NAME&path_style=BOOL&sse=AES256|aws:kms&sse_kms_key_id=ID&requests_per_second=N]
//
// It contains no credentials and no file names, so it is valid on every machine of a job.
type Address struct {
	Bucket, Prefix string
	Endpoint       string  // URL of the service; defaults to the environment's, then to AWS
	Region         string  // defaults to the environment's region
	PathStyle      *bool   // whether the bucket goes in the path instead of the host name; nil means true except on AWS
	SSE            string  // server-side encryption: "", "AES256" or "aws:kms"
	KMSKey         string  // key id for aws:kms; "": the bucket's default key
	PerSecond      float64 // limit of requests per second of one process; 0: none
}

// Env names the environment variables that say how to reach a bucket. Forward returns those that are secret.
var Env = []string{
	"AWS_REGION", "AWS_DEFAULT_REGION", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3",
	"AWS_PROFILE", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CA_BUNDLE", "AWS_EC2_METADATA_DISABLED",
}

// Scheme is the prefix of this package's addresses.
const Scheme = "s3://"

var addressKeys = []string{"endpoint", "region", "path_style", "sse", "sse_kms_key_id", "requests_per_second"}

// ParseAddress parses an address. Its errors never quote the whole text, because people put secrets into URLs.
func ParseAddress(text string) (Address, error) {
	u, err := url.Parse(text)
	switch {
	case err != nil || !strings.HasPrefix(text, Scheme):
		return Address{}, errors.New("invalid store address; expected s3://BUCKET/PREFIX or s3://BUCKET/PREFIX?KEY=VALUE&KEY=VALUE")
	case u.User != nil:
		return Address{}, errors.New(
			"a store address must not contain credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE")
	case u.Host == "":
		return Address{}, errors.New("the store address has no bucket; expected s3://BUCKET/PREFIX")
	}

	a := Address{Bucket: u.Host, Prefix: strings.Trim(u.Path, "/")}
	q, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return Address{}, fmt.Errorf("s3://%s: invalid text after the ?; expected KEY=VALUE&KEY=VALUE", a.Bucket)
	}
	for key := range q {
		if !slices.Contains(addressKeys, key) {
			return Address{}, fmt.Errorf("s3://%s: unknown key %q; expected one of %s", a.Bucket, key, strings.Join(addressKeys, ", "))
		}
	}

	a.Endpoint = q.Get("endpoint")
	a.Region = q.Get("region")
	a.SSE = q.Get("sse")
	a.KMSKey = q.Get("sse_kms_key_id")
	if err := a.setPathStyle(q.Get("path_style")); err != nil {
		return Address{}, err
	}
	if err := a.setPerSecond(q.Get("requests_per_second")); err != nil {
		return Address{}, err
	}

	return a, a.check()
}

func (a *Address) setPerSecond(text string) (err error) {
	if text == "" {
		return nil
	}

	a.PerSecond, err = strconv.ParseFloat(text, 64)
	valid := err == nil && a.PerSecond > 0 && a.PerSecond <= 1e6
	if !valid {
		return fmt.Errorf("s3://%s: requests_per_second: %q; expected a number above 0, at most 1000000", a.Bucket, text)
	}
	return nil
}

func (a *Address) setPathStyle(text string) error {
	if text == "" {
		return nil
	}

	b, err := strconv.ParseBool(text)
	if err != nil {
		return fmt.Errorf("s3://%s: path_style: %q; expected true or false", a.Bucket, text)
	}
	a.PathStyle = &b
	return nil
}

func (a Address) check() error {
	switch {
	case a.SSE != "" && a.SSE != "AES256" && a.SSE != "aws:kms":
		return fmt.Errorf("s3://%s: sse: %q; expected AES256 or aws:kms", a.Bucket, a.SSE)
	case a.KMSKey != "" && a.SSE != "aws:kms":
		return fmt.Errorf("s3://%s: sse_kms_key_id needs sse=aws:kms", a.Bucket)
	}

	if a.Endpoint == "" {
		return nil
	}
	_, err := parseEndpoint(a.Endpoint)
	return err
}

// parseEndpoint parses the URL of a service.
func parseEndpoint(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || !isOrigin(u) {
		return nil, errors.New("invalid endpoint of the store; expected https://HOST[:PORT], or http://HOST[:PORT] on a trusted network")
	}
	return u, nil
}

// isOrigin reports whether u consists of only an HTTP or HTTPS scheme, a host and an optional port.
func isOrigin(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	hasMore := strings.Trim(u.Path, "/") != "" || u.User != nil || u.RawQuery != "" || u.Fragment != ""
	return isHTTP && u.Host != "" && !hasMore
}
