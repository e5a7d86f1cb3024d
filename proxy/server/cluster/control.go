package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"weir/proxy"
)

// Control requests carry what is too large or too rarely needed for gossip, such as a list of viewers. They are HTTP
// over the TLS between edges, with a connection each, so that every request is authenticated with the current keys.
const (
	controlTimeout = 5 * time.Second
	// maxControlBody limits the body of a control request or response, in bytes.
	maxControlBody = 32 << 20
	// maxControlRequests limits the concurrent requests of one call of Control.
	maxControlRequests = 32
)

// A ControlRequest is a request to a handler that another edge has registered with [Cluster.HandleControl].
type ControlRequest struct {
	Method string
	Target string // the escaped path and query
	Body   []byte
}

// A ControlResponse is one edge's response to a ControlRequest.
type ControlResponse struct {
	Edge string // its name
	Code int
	Body []byte
	Err  error // no response arrived; [errors.ErrUnsupported] if the node has no keys
}

// HandleControl registers a handler for other edges' control requests, with a pattern as for [http.ServeMux].
// Without keys, no edge can reach it. Call it before Run.
func (c *Cluster) HandleControl(pattern string, h http.Handler) {
	if len(c.keys()) == 0 {
		return
	}
	if c.self.Role == Origin { // an edge does so in PeerListeners
		c.announce(featureTLS)
	}
	if c.control == nil {
		c.control = http.NewServeMux()
		c.listen(alpnControl)
	}
	c.control.Handle(pattern, h)
}

// serveControl serves control requests until stop is called.
func (c *Cluster) serveControl() (stop func()) {
	if c.control == nil {
		return func() {}
	}
	srv := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fail := func(error) { w.WriteHeader(http.StatusInternalServerError) }
			defer proxy.Recover(c.log, proxy.ScopeCluster, fail)
			r.Body = http.MaxBytesReader(w, r.Body, maxControlBody)
			c.control.ServeHTTP(w, r)
		}),
		ReadTimeout: controlTimeout, WriteTimeout: controlTimeout, ErrorLog: zap.NewStdLog(c.log),
	}
	srv.SetKeepAlivesEnabled(false)
	var wg sync.WaitGroup
	wg.Go(func() { srv.Serve(c.listeners[alpnControl]) }) //nolint:errcheck // it fails only when it is closed
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), controlTimeout)
		defer cancel()
		srv.Shutdown(ctx) //nolint:errcheck // the server's own timeouts end the rest
		wg.Wait()
	}
}

// OtherEdges returns the names of the other edges that have not left, sorted.
func (c *Cluster) OtherEdges() (names []string) {
	for _, n := range c.currentView().nodes {
		if !n.Self && n.Role == Edge && n.State != Left {
			names = append(names, n.Name)
		}
	}
	return names
}

// Control sends requests to the edges whose names are their keys. It returns the responses, sorted by name, within five
// seconds. An unknown name gets none.
func (c *Cluster) Control(ctx context.Context, requests map[string]ControlRequest) []ControlResponse {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	transport := c.newTransport(alpnControl)
	transport.DisableKeepAlives = true
	nodes := slices.DeleteFunc(c.Nodes(), func(n Node) bool { return requests[n.Name].Method == "" })
	all := make([]ControlResponse, len(nodes))
	var g errgroup.Group
	g.SetLimit(maxControlRequests)
	for i := range nodes {
		g.Go(func() error {
			n, res := &nodes[i], &all[i]
			res.Edge = n.Name
			res.Code, res.Body, res.Err = c.sendControl(ctx, transport, n, requests[n.Name])
			return nil
		})
	}
	g.Wait() //nolint:errcheck // the errors are in the responses
	return all
}

func (c *Cluster) sendControl(ctx context.Context, t *http.Transport, n *Node, r ControlRequest) (int, []byte, error) {
	if !n.has(featureTLS) || len(c.keys()) == 0 {
		return 0, nil, errors.ErrUnsupported
	}
	req, err := http.NewRequestWithContext(ctx, r.Method, baseURL(n).String()+r.Target, bytes.NewReader(r.Body))
	if err != nil {
		return 0, nil, err
	}
	res, err := t.RoundTrip(req)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, res.Body, maxControlBody))
	if err != nil {
		return 0, nil, fmt.Errorf("read the response: %w", err)
	}
	return res.StatusCode, body, nil
}
