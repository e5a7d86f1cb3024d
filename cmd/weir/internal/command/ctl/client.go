// Package ctl implements the commands that are clients of the admin API: viewers, streams, origins, cluster, alerts,
// tail, drain, purge, reload, upgrade, and the -drain and -ready flags of agent.
package ctl

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"weir/cmd/weir/internal/cli"
	"weir/proxy"
	"weir/proxy/format/problem"
	"weir/proxy/server/admin"
)

const (
	// requestTimeout is the default time limit of a request to the admin API.
	requestTimeout = 10 * time.Second
	// maxResponseSize limits what is read of a response. It fits a list of 10,000 viewers with long paths.
	maxResponseSize = 32 << 20
)

// An adminClient calls the admin API of a running edge or agent.
type adminClient struct {
	options *admin.Options
	timeout time.Duration
}

// newAdminClient declares the flags that locate the admin API, and returns a client that uses their values.
func newAdminClient(fs *flag.FlagSet) *adminClient {
	return &adminClient{admin.ClientFlags(fs), requestTimeout}
}

// An adminRequest is one call of the admin API.
type adminRequest struct {
	method   string
	path     string // unescaped, without the leading slash
	query    url.Values
	body     any    // sent as JSON, unless nil
	notFound string // the likely cause of a 404; empty to show the server's message
}

// errUnexpectedResponse reports a response that is not what the admin API sends.
var errUnexpectedResponse = errors.New("unexpected response: is -admin the address of the admin API?")

// do sends r and decodes the JSON response into result.
func (c *adminClient) do(ctx context.Context, r adminRequest, result any) error {
	return c.call(ctx, r, c.timeout, func(res *http.Response) error { return c.decode(res, r, result) })
}

// open sends r, and returns the body of a response that may never end.
func (c *adminClient) open(ctx context.Context, r adminRequest) (body io.ReadCloser, err error) {
	err = c.call(ctx, r, 0, func(res *http.Response) error {
		if res.StatusCode != http.StatusOK {
			return cmp.Or(c.decode(res, r, nil), errUnexpectedResponse)
		}
		body = res.Body
		return nil
	})
	return body, err
}

// call sends r, and passes the response to handle. timeout includes reading the body, and may be 0.
func (c *adminClient) call(
	ctx context.Context, r adminRequest, timeout time.Duration, handle func(*http.Response) error,
) error {
	base, err := cli.ParseServerURL("-admin", c.options.Addr)
	if err != nil {
		return err
	}
	res, err := c.send(ctx, *base, r, timeout)
	if err == nil {
		err = handle(res)
	}
	if err != nil {
		return fmt.Errorf("admin API at %s: %w", proxy.Redact(base), err)
	}
	return nil
}

func (c *adminClient) send(
	ctx context.Context, u url.URL, r adminRequest, timeout time.Duration,
) (*http.Response, error) {
	var body bytes.Buffer
	if r.body != nil {
		enc := json.NewEncoder(&body)
		enc.SetEscapeHTML(false) // otherwise each "&" takes six bytes
		if err := enc.Encode(r.body); err != nil {
			return nil, err
		}
	}
	u.Path, u.RawQuery = "/"+r.path, r.query.Encode()
	req, err := http.NewRequestWithContext(ctx, r.method, u.String(), &body)
	if err != nil {
		return nil, err
	}
	if r.body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if c.options.Token != "" {
		req.Header.Set("Authorization", "Bearer "+c.options.Token)
	}
	// The token must reach only this server, so the client uses no proxy and follows no redirect.
	client := http.Client{
		Transport: &http.Transport{
			DisableKeepAlives: true, ResponseHeaderTimeout: c.timeout,
			DialContext: (&net.Dialer{Timeout: c.timeout}).DialContext,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       timeout,
	}
	res, err := client.Do(req)
	if err != nil {
		return nil, cli.WithDialHint(ctx, err, "is weir running, and is -admin right?")
	}
	return res, nil
}

// decode reads the response to r into result, and closes it. A problem with several causes is a *problem.Details.
func (c *adminClient) decode(res *http.Response, r adminRequest, result any) error {
	defer res.Body.Close()
	text, err := io.ReadAll(io.LimitReader(res.Body, maxResponseSize))
	if err != nil {
		return err
	}
	var details problem.Details
	if res.Header.Get("Content-Type") == "application/problem+json" && json.Unmarshal(text, &details) == nil {
		text = []byte(details.Detail)
	}
	message := strings.Map(cli.SanitizeRune, strings.TrimSpace(string(text[:min(len(text), 300)])))
	switch code := res.StatusCode; {
	case code == http.StatusUnauthorized && c.options.Token == "":
		return errors.New("a token is required: set WEIR_ADMIN_TOKEN or -admin.token")
	case code == http.StatusUnauthorized:
		return errors.New("the token is wrong: check WEIR_ADMIN_TOKEN or -admin.token")
	case code == http.StatusNotFound && r.notFound != "":
		return errors.New(r.notFound)
	case code == http.StatusNoContent && result == nil:
	case len(details.Errors) > 0:
		return &details
	case code != http.StatusOK:
		return fmt.Errorf("status %d: %s", code, cmp.Or(message, http.StatusText(code)))
	case json.Unmarshal(text, result) != nil:
		return fmt.Errorf("%.80q: %w", message, errUnexpectedResponse)
	}
	return nil
}
