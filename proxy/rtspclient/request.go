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

	"weir/proxy/wire"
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
	return strings.TrimSpace(fmt.Sprintf("%s: %d %s", e.Method, e.Code, e.Phrase))
}

// Pause sends PAUSE. A response other than 2xx yields a *StatusError.
func (v *Client) Pause(ctx context.Context) error {
	_, err := v.do(ctx, "PAUSE", v.session.url, nil)
	return err
}

// Play sends PLAY with the given Range header. An empty range resumes after a pause. A resulting gap in sequence
// numbers is not counted as loss.
func (v *Client) Play(ctx context.Context, playRange string) error {
	var h wire.Header
	if playRange != "" {
		h.Add("Range", playRange)
	}
	_, err := v.do(ctx, "PLAY", v.session.url, h)
	return err
}

// do is like Request, but returns a *StatusError for a response other than 2xx.
func (v *Client) do(ctx context.Context, method, uri string, h wire.Header) (*wire.Response, error) {
	res, err := v.Request(ctx, method, uri, h, nil)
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
func (v *Client) Request(ctx context.Context, method, uri string, h wire.Header, body []byte) (*wire.Response, error) {
	if uri == "" {
		uri = v.session.url
	}
	req := &wire.Request{Method: method, URL: uri, Header: h, Body: body}
	res, err := v.exchange(ctx, req)
	if err == nil && res.Code == 401 && v.creds.HandleChallenge(res.Header) {
		res, err = v.exchange(ctx, req)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", method, err)
	}
	return res, nil
}

// exchange sends one request and waits for its response.
func (v *Client) exchange(ctx context.Context, req *wire.Request) (*wire.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, v.opts.Timeout)
	defer cancel()
	cseq, response := v.pending.add(req.Method)
	defer v.pending.remove(cseq)

	if req.Method == "PLAY" {
		v.progress.plays.Add(1) // over UDP, media may arrive before the response
	}
	deadline, _ := ctx.Deadline()
	if err := v.conn.write(v.withHeaders(req, cseq).Append(nil), deadline); err != nil {
		return nil, err
	}
	return v.await(ctx, response)
}

// withHeaders returns a copy of req with the client's standard headers added.
func (v *Client) withHeaders(req *wire.Request, cseq int) *wire.Request {
	h := wire.Header{{Name: "CSeq", Value: strconv.Itoa(cseq)}, {Name: "User-Agent", Value: v.opts.UserAgent}}
	if v.session.id != "" && req.Header.Count("Session") == 0 {
		h.Add("Session", v.session.id)
	}
	if a := v.creds.Authorization(req.Method, req.URL); a != "" {
		h.Add("Authorization", a)
	}
	if v.opts.Header != nil {
		h = append(h, v.opts.Header(req.Method)...)
	}
	return &wire.Request{Method: req.Method, URL: req.URL, Header: append(h, req.Header...), Body: req.Body}
}

// await waits for a response. Before Run, no goroutine reads the connection, so await reads it itself.
func (v *Client) await(ctx context.Context, response <-chan *wire.Response) (*wire.Response, error) {
	select {
	case res := <-response:
		return res, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("no response: %w", context.Cause(ctx))
	case <-v.conn.dead:
	case v.conn.reading <- struct{}{}:
		defer func() { <-v.conn.reading }()
		v.readUntil(ctx, response)
	}
	select {
	case res := <-response: // it arrived just before the connection ended
		return res, nil
	default:
		return nil, v.conn.cause
	}
}

// readUntil reads until the response has arrived or the connection has ended. A timeout ends the connection, because a
// partly read message would corrupt the next read.
func (v *Client) readUntil(ctx context.Context, response <-chan *wire.Response) {
	stop := context.AfterFunc(ctx, func() { v.conn.fail(fmt.Errorf("no response: %w", context.Cause(ctx))) })
	defer stop()
	for len(response) == 0 {
		if err := v.readMessage(); err != nil {
			v.conn.fail(err)
			return
		}
	}
}

// deliver passes a response to the waiting request. It drops late and unsolicited responses.
func (v *Client) deliver(res *wire.Response) {
	if res.Code < 200 {
		return // 100 Continue: the final response follows
	}
	p, ok := v.pending.claim(res.Header.Get("CSeq"))
	if !ok {
		return
	}
	if p.method == "PLAY" && res.Code < 300 {
		v.progress.recordPlay(res, time.Since(v.start))
	}
	p.response <- res
}

// handleRequest responds to a request from the server, such as a keepalive or an ANNOUNCE.
func (v *Client) handleRequest(req *wire.Request) error {
	if v.opts.Asked != nil {
		v.opts.Asked(req.Method)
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
	return v.conn.write(res.Append(nil), time.Now().Add(v.opts.Timeout))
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
