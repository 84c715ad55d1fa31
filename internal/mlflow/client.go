// Package mlflow is a client for the part of MLflow's REST API that logs runs
// (https://mlflow.org/docs/latest/api_reference/rest-api.html).
//
// Failed requests are not retried, because they may still have taken effect. Errors contain no credentials.
package mlflow

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
)

// maxResponseBytes limits what is read of a response.
const maxResponseBytes = 16 << 20

// Client sends requests to one tracking server. FromEnvironment creates it.
type Client struct {
	server    *url.URL
	user      *url.Userinfo // takes precedence over token
	token     string
	workspace string
	http      *http.Client
}

// Close closes the client's idle connections.
func (c *Client) Close() {
	c.http.CloseIdleConnections()
}

// responseError is a response with a status other than 200.
type responseError struct {
	status  int
	Code    string `json:"error_code"`
	Message string `json:"message"`
}

func (e *responseError) Error() string {
	text := fmt.Sprintf("the server answers %d %s", e.status, http.StatusText(e.status))
	if e.Message != "" {
		text += fmt.Sprintf(": %.300q", e.Message)
	}

	if e.status == http.StatusUnauthorized || e.status == http.StatusForbidden {
		text += "; check MLFLOW_TRACKING_TOKEN, or MLFLOW_TRACKING_USERNAME and MLFLOW_TRACKING_PASSWORD"
	}
	return text
}

func isNotFound(err error) bool {
	response, ok := errors.AsType[*responseError](err)
	return ok && response.Code == "RESOURCE_DOES_NOT_EXIST"
}

func (c *Client) get(ctx context.Context, endpoint string, query url.Values, result any) error {
	return c.call(ctx, http.MethodGet, endpoint+"?"+query.Encode(), nil, result)
}

func (c *Client) post(ctx context.Context, endpoint string, request, result any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return c.call(ctx, http.MethodPost, endpoint, body, result)
}

func (c *Client) call(ctx context.Context, method, endpoint string, body []byte, result any) error {
	address := c.server.JoinPath("api/2.0/mlflow/").String() + endpoint
	request, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return err
	}
	c.setHeaders(request)

	response, err := c.http.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err != nil {
		return fmt.Errorf("%s: %w", address, err)
	}

	if response.StatusCode != http.StatusOK {
		refusal := &responseError{status: response.StatusCode}
		_ = json.Unmarshal(text, refusal) // An error from a proxy may not be JSON. The status is then enough.
		return fmt.Errorf("%s: %w", address, refusal)
	}

	if err := json.Unmarshal(text, result); err != nil {
		return fmt.Errorf("%s: the response is not that of MLflow: %w", address, err)
	}
	return nil
}

func (c *Client) setHeaders(request *http.Request) {
	request.Header.Set("Content-Type", "application/json")

	if c.user != nil {
		password, _ := c.user.Password()
		request.SetBasicAuth(c.user.Username(), password)
	} else if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}

	if c.workspace != "" {
		request.Header.Set("X-MLflow-Workspace", c.workspace)
	}
}
