package rtspclient

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// A StatusError is a response with a status code of 300 or higher.
type StatusError struct {
	Method     string // the request's method
	Code       int
	Phrase     string
	RetryAfter time.Duration // from the Retry-After header; 0 if absent
	Location   string        // target of a redirect; may contain credentials, so do not log it
}

// ErrBadResponse is wrapped by errors about a 2xx response that the client cannot use.
var ErrBadResponse = errors.New("unusable response")

// Error implements error.
func (e *StatusError) Error() string {
	return strings.TrimSpace(fmt.Sprintf("%s: %d %s", e.Method, e.Code, proxy.RedactPhrase(e.Phrase)))
}

// Pause sends PAUSE. A response other than 2xx yields a *StatusError.
func (c *Client) Pause(ctx context.Context) error {
	_, err := c.do(ctx, "PAUSE", c.session.url, nil)
	return err
}

// Play sends PLAY with the given Range header. An empty range resumes after a pause. A resulting gap in sequence
// numbers is not counted as loss.
func (c *Client) Play(ctx context.Context, playRange string) error {
	var h wire.Header
	if playRange != "" {
		h.Add("Range", playRange)
	}
	_, err := c.do(ctx, "PLAY", c.session.url, h)
	return err
}

// do is like Request, but returns a *StatusError for a response other than 2xx.
func (c *Client) do(ctx context.Context, method, uri string, h wire.Header) (*wire.Response, error) {
	res, err := c.Request(ctx, method, uri, h, nil)
	if err != nil {
		return nil, err
	}
	if res.Code < 300 {
		return res, nil
	}
	e := &StatusError{Method: method, Code: res.Code, Phrase: res.Phrase}
	if n, err := strconv.ParseUint(res.Header.Get("Retry-After"), 10, 31); err == nil {
		e.RetryAfter = time.Duration(n) * time.Second
	}
	if res.Code < 400 {
		e.Location = res.Header.Get("Location")
	}
	return nil, e
}

// Request sends a request in the session and returns the response, whatever its status. An empty uri means the session
// URL. Request adds CSeq, User-Agent, Session and Authorization, and retries once with credentials after a 401.
//
// If no response arrives within Options.Timeout, the session continues if Run is active, and ends otherwise.
func (c *Client) Request(ctx context.Context, method, uri string, h wire.Header, body []byte) (*wire.Response, error) {
	if uri == "" {
		uri = c.session.url
	}
	req := &wire.Request{Method: method, URL: uri, Header: h, Body: body}
	res, err := c.exchange(ctx, req)
	if err == nil && res.Code == 401 && c.creds.HandleChallenge(res.Header) {
		res, err = c.exchange(ctx, req)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", method, err)
	}
	return res, nil
}

// exchange sends one request and waits for its response.
func (c *Client) exchange(ctx context.Context, req *wire.Request) (*wire.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeout)
	defer cancel()
	cseq, response := c.pending.add(req.Method)
	defer c.pending.remove(cseq)

	if req.Method == "PLAY" {
		c.progress.plays.Add(1) // over UDP, media may arrive before the response
	}
	deadline, _ := ctx.Deadline()
	if err := c.conn.write(c.withHeaders(req, cseq).Append(nil), deadline); err != nil {
		return nil, err
	}
	return c.await(ctx, response)
}

// withHeaders returns a copy of req with the client's standard headers added.
func (c *Client) withHeaders(req *wire.Request, cseq int) *wire.Request {
	h := wire.Header{{Name: "CSeq", Value: strconv.Itoa(cseq)}, {Name: "User-Agent", Value: c.opts.UserAgent}}
	if c.session.id != "" && req.Header.Count("Session") == 0 {
		h.Add("Session", c.session.id)
	}
	if a := c.creds.Authorization(req.Method, req.URL); a != "" {
		h.Add("Authorization", a)
	}
	if c.opts.Header != nil {
		h = append(h, c.opts.Header(req.Method)...)
	}
	return &wire.Request{Method: req.Method, URL: req.URL, Header: append(h, req.Header...), Body: req.Body}
}

// await waits for a response. Before Run, no goroutine reads the connection, so await reads it itself.
func (c *Client) await(ctx context.Context, response <-chan *wire.Response) (*wire.Response, error) {
	select {
	case res := <-response:
		return res, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("no response: %w", context.Cause(ctx))
	case <-c.conn.dead:
	case c.conn.reading <- struct{}{}:
		defer func() { <-c.conn.reading }()
		c.readUntil(ctx, response)
	}
	select {
	case res := <-response: // it arrived just before the connection ended
		return res, nil
	default:
		return nil, c.conn.cause
	}
}

// readUntil reads until the response has arrived or the connection has ended. A timeout ends the connection, because a
// partly read message would corrupt the next read.
func (c *Client) readUntil(ctx context.Context, response <-chan *wire.Response) {
	stop := context.AfterFunc(ctx, func() { c.conn.fail(fmt.Errorf("no response: %w", context.Cause(ctx))) })
	defer stop()
	for len(response) == 0 {
		if err := c.readMessage(); err != nil {
			c.conn.fail(err)
			return
		}
	}
}

// deliver passes a response to the waiting request. It drops late and unsolicited responses.
func (c *Client) deliver(res *wire.Response) {
	if res.Code < 200 {
		return // 100 Continue: the final response follows
	}
	p, ok := c.pending.claim(res.Header.Get("CSeq"))
	if !ok {
		return
	}
	if p.method == "PLAY" && res.Code < 300 {
		c.progress.recordPlay(res, time.Since(c.start))
	}
	p.response <- res
}

// handleRequest responds to a request from the server, such as a keepalive or an ANNOUNCE.
func (c *Client) handleRequest(req *wire.Request) error {
	if c.opts.Asked != nil {
		c.opts.Asked(req.Method)
	}
	res := &wire.Response{Code: 501, Phrase: "Not Implemented"}
	switch req.Method {
	case "OPTIONS", "GET_PARAMETER", "SET_PARAMETER", "ANNOUNCE", "REDIRECT":
		res.Code, res.Phrase = 200, "OK"
	}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	if s := req.Header.Get("Session"); s != "" {
		res.Header.Add("Session", s)
	}
	return c.conn.write(res.Append(nil), time.Now().Add(c.opts.Timeout))
}

// A pendingRequest is a request that awaits its response.
type pendingRequest struct {
	method   string
	response chan *wire.Response // buffered, because the caller may have given up
}

// pendingRequests matches responses to outstanding requests.
type pendingRequests struct {
	cseq atomic.Int64 // last CSeq used

	mu      sync.Mutex
	waiting map[int]pendingRequest // by CSeq
}

// add allocates a CSeq and registers a request under it. The caller must call remove.
func (r *pendingRequests) add(method string) (cseq int, response <-chan *wire.Response) {
	cseq = int(r.cseq.Add(1))
	p := pendingRequest{method, make(chan *wire.Response, 1)}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting[cseq] = p
	return cseq, p.response
}

func (r *pendingRequests) remove(cseq int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.waiting, cseq)
}

// claim removes and returns the request with the given CSeq. Some servers omit CSeq from error responses, which is
// unambiguous if only one request is outstanding.
func (r *pendingRequests) claim(cseq string) (pendingRequest, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, err := strconv.Atoi(cseq)
	if cseq == "" && len(r.waiting) == 1 {
		for n = range r.waiting {
			err = nil
		}
	}
	p, ok := r.waiting[n]
	if err != nil || !ok {
		return pendingRequest{}, false
	}
	delete(r.waiting, n)
	return p, true
}
