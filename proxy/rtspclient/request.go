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

// A StatusError is a server's no.
type StatusError struct {
	Method     string // of the request
	Code       int
	Phrase     string
	RetryAfter time.Duration // as the server says; 0 if it says nothing
	Location   string        // where a redirect points; not to be logged
}

// ErrAnswer is wrapped where a server answers what makes no sense.
var ErrBadResponse = errors.New("unusable answer")

// Error implements error.
func (e *StatusError) Error() string {
	return strings.TrimSpace(fmt.Sprintf("%s: %d %s", e.Method, e.Code, e.Phrase))
}

// Pause sends PAUSE. An answer other than 2xx is a *StatusError.
func (v *Client) Pause(ctx context.Context) error {
	_, err := v.do(ctx, "PAUSE", v.session.url, nil)
	return err
}

// Play sends PLAY with a Range, "" for none: go on where it was paused. The
// gap in numbering that the answer brings about is not counted as loss.
func (v *Client) Play(ctx context.Context, playRange string) error {
	var h wire.Header
	if playRange != "" {
		h.Add("Range", playRange)
	}
	_, err := v.do(ctx, "PLAY", v.session.url, h)
	return err
}

// must is Request for answers other than 2xx being errors.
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

// Request sends any request in the session and returns its answer, whatever
// that says. uri "" stands for URL. CSeq, User-Agent, Session and Authorization
// are added to the header. After a 401 it tries once more, with credentials.
//
// While Run runs, a request that is not answered within Options.Timeout leaves
// the viewer as it is. Before that it ends the viewer.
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

// exchange sends one request and waits for its answer.
func (v *Client) exchange(ctx context.Context, req *wire.Request) (*wire.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, v.opts.Timeout)
	defer cancel()
	cseq, response := v.pending.add(req.Method)
	defer v.pending.remove(cseq)

	if req.Method == "PLAY" {
		v.progress.plays.Add(1) // over UDP, media may come before the answer
	}
	deadline, _ := ctx.Deadline()
	if err := v.conn.write(v.withHeaders(req, cseq).Append(nil), deadline); err != nil {
		return nil, err
	}
	return v.await(ctx, response)
}

// dress returns req as it goes out.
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

// await waits for the answer. If nobody reads the connection, which is so
// before Run, it reads.
func (v *Client) await(ctx context.Context, response <-chan *wire.Response) (*wire.Response, error) {
	select {
	case res := <-response:
		return res, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("no answer: %w", context.Cause(ctx))
	case <-v.conn.dead:
	case v.conn.reading <- struct{}{}:
		defer func() { <-v.conn.reading }()
		v.readUntil(ctx, response)
	}
	select {
	case res := <-response: // the last word before the connection ended
		return res, nil
	default:
		return nil, v.conn.cause
	}
}

// readUntil returns when there is an answer, or the connection has ended. Time
// running out ends it: half a message read is of no use to the next reader.
func (v *Client) readUntil(ctx context.Context, response <-chan *wire.Response) {
	stop := context.AfterFunc(ctx, func() { v.conn.fail(fmt.Errorf("no answer: %w", context.Cause(ctx))) })
	defer stop()
	for len(response) == 0 {
		if err := v.readMessage(); err != nil {
			v.conn.fail(err)
			return
		}
	}
}

// deliver hands an answer to who waits for it. Answers that came too late, or
// that nobody asked for, are dropped.
func (v *Client) deliver(res *wire.Response) {
	if res.Code < 200 {
		return // 100 Continue: the answer is yet to come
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

// serve answers a server's request: it may ask what we can do or whether we are still there, or
// tell what has changed.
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

// A request is one that waits for its answer.
type pendingRequest struct {
	method   string
	response chan *wire.Response // buffered: who waited may have left
}

// requests are those that wait.
type pendingRequests struct {
	cseq atomic.Int64 // of the latest

	mu      sync.Mutex
	waiting map[int]pendingRequest // by CSeq
}

// add makes a request wait, until it is forgotten.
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

// claim takes the request that an answer belongs to. Some servers forget CSeq
// when they refuse; that is no riddle while one request waits.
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
