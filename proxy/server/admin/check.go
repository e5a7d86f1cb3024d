package admin

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"weir/proxy"
)

// checkTimeout limits Check. Its callers treat a slower node as dead.
const checkTimeout = 5 * time.Second

// maxCheckBody limits the response body that Check reads, in bytes.
const maxCheckBody = 64 << 10

// Check queries /readyz of the admin API at base, a URL or host:port, for at most 5 s. It returns nil if the node is
// ready or degraded, and otherwise an error that lists the failed checks. If a needed token is missing, the error omits
// their reasons.
func Check(ctx context.Context, base, token string) error {
	u, err := adminURL(base)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.JoinPath("readyz").String()+"?verbose", nil)
	if err != nil {
		return fmt.Errorf("check %s: %w", proxy.Redact(u), err)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	code, body, err := get(req)
	switch {
	case err != nil:
		return fmt.Errorf("check %s: %w", proxy.Redact(u), err)
	case code == http.StatusOK:
		return nil
	case code == http.StatusServiceUnavailable:
		return fmt.Errorf("node at %s is not ready: %s", proxy.Redact(u), failedChecks(body))
	default:
		return fmt.Errorf("check %s: status %d: is this the address of Weir's admin API?", proxy.Redact(u), code)
	}
}

// adminURL parses a URL, or an address in the form of -admin.
func adminURL(base string) (*url.URL, error) {
	if !strings.Contains(base, "://") {
		base = "http://" + base
	}
	u, err := url.Parse(base)
	if err != nil || u.Host == "" {
		return nil, fmt.Errorf("check: %.80q is neither host:port nor a URL", base)
	}
	return u, nil
}

// get sends req on a new transport, so that no connection stays open, no proxy from the environment is used, and no
// redirect leaks the token.
func get(req *http.Request) (code int, body string, err error) {
	t := &http.Transport{DisableKeepAlives: true}
	res, err := t.RoundTrip(req)
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(io.LimitReader(res.Body, maxCheckBody))
	return res.StatusCode, string(b), err
}

// failedChecks extracts the failed checks from the output of /readyz?verbose.
func failedChecks(body string) string {
	var lines []string
	for line := range strings.Lines(body) {
		if failure, ok := strings.CutPrefix(line, "[-] "); ok {
			lines = append(lines, strings.TrimSpace(failure))
		}
	}
	if len(lines) == 0 {
		return "no reason given"
	}
	return strings.Join(lines, "; ")
}
