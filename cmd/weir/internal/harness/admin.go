package harness

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// An AdminClient calls version 1 of the admin API of a process. Each request has a connection of its own.
type AdminClient struct {
	T    testing.TB
	Host string // it listens on AdminPort
}

// Try sends a request, and returns the response with its body.
func (c AdminClient) Try(method, target, body string) (*http.Response, []byte, error) {
	req, err := http.NewRequest(method, "http://"+c.Host+AdminPort+"/api/v1"+target, strings.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	req.Close = true
	res, err := (&http.Client{Timeout: proxytest.Timeout}).Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res, text, err
}

// Do sends a request that must succeed, and returns the response body.
func (c AdminClient) Do(method, target, body string) []byte {
	c.T.Helper()
	res, text, err := c.Try(method, target, body)
	proxytest.Must(c.T, err)
	if res.StatusCode/100 != 2 {
		c.T.Fatalf("%s %s: %s %s", method, target, res.Status, text)
	}
	return text
}

// List returns one line with the given fields for each item of a list, sorted. A response that is not a list counts as
// one item.
func (c AdminClient) List(target string, fields ...string) (lines []string) {
	c.T.Helper()
	text := c.Do(http.MethodGet, target, "")
	var page struct{ Items []map[string]any }
	proxytest.Must(c.T, json.Unmarshal(text, &page))
	if page.Items == nil {
		page.Items = make([]map[string]any, 1)
		proxytest.Must(c.T, json.Unmarshal(text, &page.Items[0]))
	}
	for _, item := range page.Items {
		var values []any
		for _, f := range fields {
			values = append(values, item[f])
		}
		lines = append(lines, strings.TrimSpace(fmt.Sprintln(values...)))
	}
	slices.Sort(lines)
	return lines
}
