package capacity

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"time"

	"weir/proxy/sys/moment"
)

const (
	// requestTimeout is the longest time for which an agent that hangs delays a viewer.
	requestTimeout = time.Second
	// retryDelay is how long an agent that has failed is not asked.
	retryDelay = 5 * time.Second
	// maxRequests limits an edge's concurrent requests to an agent. Each takes a TLS handshake, and in a rush they
	// would otherwise all time out together.
	maxRequests = 4
)

// ErrFull is an agent's refusal of a dial.
var ErrFull = errors.New("at the -capacity of its agent")

// A SendFunc sends a request to the agent with the given node name, and returns the response's status code.
type SendFunc = func(ctx context.Context, node, method, path string) (status int, err error)

// A Client is the edge's side, for one origin. It is safe for concurrent use.
type Client struct {
	requests chan struct{} // a semaphore
	failedAt moment.Time
}

// NewClient returns a Client.
func NewClient() *Client { return &Client{requests: make(chan struct{}, maxRequests)} }

// Reserve asks an agent for a place. Unless it returns ErrFull, the caller dials and then calls endDial, which does not
// block. Any other error is for the log: an origin stays usable without its agent.
func (c *Client) Reserve(ctx context.Context, send SendFunc, node string) (endDial func(), err error) {
	path := Prefix + rand.Text()
	status, err := c.request(ctx, send, node, http.MethodPut, path)
	switch status {
	case http.StatusNoContent:
		// It ends within requestTimeout of its turn. If it fails, the reservation expires.
		return func() { go c.request(context.Background(), send, node, http.MethodDelete, path) }, nil //nolint:errcheck
	case http.StatusServiceUnavailable:
		err = ErrFull
	}
	return func() {}, err
}

// request returns neither a status nor an error if the agent has just failed. Once it has its turn it ignores ctx,
// because an abandoned request would hold a place for dialTTL.
func (c *Client) request(ctx context.Context, send SendFunc, node, method, path string) (status int, err error) {
	select {
	case c.requests <- struct{}{}:
		defer func() { <-c.requests }()
	case <-ctx.Done():
		return 0, nil // the dial fails too
	}
	if time.Since(c.failedAt.Load()) < retryDelay {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	status, err = send(ctx, node, method, path)
	if err == nil && status != http.StatusNoContent && status != http.StatusServiceUnavailable {
		err = fmt.Errorf("status %d", status)
	}
	if err != nil {
		c.failedAt.Store(time.Now())
	}
	return status, err
}
