package s3

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// This file hands this process's credentials to processes on other machines. They travel in a file, because the environment of a
// running process cannot be changed when they expire.

// ForwardedEnv is the environment variable that names a file with the result of Forward. That file is the first source of
// credentials, and is read again whenever the store refuses a request.
const ForwardedEnv = "CARILLON_FORWARDED_CREDENTIALS"

// Forward returns the credentials in this process's environment as the content of a file, or nil if there are none. isTemporary
// says that they have a session token, as after an SSO login.
func Forward() (file []byte, isTemporary bool) {
	v := credentials.Value{
		AccessKeyID:     os.Getenv("AWS_ACCESS_KEY_ID"),
		SecretAccessKey: os.Getenv("AWS_SECRET_ACCESS_KEY"),
		SessionToken:    os.Getenv("AWS_SESSION_TOKEN"),
		SignerType:      credentials.SignatureV4,
	}
	if v.AccessKeyID == "" {
		return nil, false
	}

	file, _ = json.Marshal(v) // A Value always has an encoding.
	return file, v.SessionToken != ""
}

// forwarded is the credentials.Provider that reads such a file.
type forwarded struct{ path string }

// Retrieve implements credentials.Provider. A missing file has no credentials.
func (f forwarded) Retrieve() (v credentials.Value, _ error) {
	file, err := os.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return v, nil
	}
	if err != nil {
		return v, err
	}

	err = json.Unmarshal(file, &v)
	return v, err
}

// RetrieveWithCredContext implements credentials.Provider.
func (f forwarded) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return f.Retrieve()
}

// IsExpired implements credentials.Provider.
func (forwarded) IsExpired() bool { return false }
