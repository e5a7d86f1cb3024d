package vod

import (
	"context"
	"net/url"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/rtspclient"
	"weir/splitter/internal/live"
	"weir/splitter/internal/vod/rtspcache"
)

// dialerOf returns the function that describes a recording. A URL without a host is dialed through -origin.
func (l *Library) dialerOf(at string) rtspcache.DialFunc {
	return func(ctx context.Context, o rtspclient.Options) (*rtspclient.Client, error) {
		o.Log = l.log
		if u, err := url.Parse(at); err == nil && u.Host != "" {
			o.URL = at
			return rtspclient.Describe(ctx, o)
		}
		_, rest, _ := strings.Cut(at, "://")
		path, err := proxy.CleanPath(rest)
		if err != nil {
			return nil, proxy.Refused(err)
		}
		best := l.findRecording(ctx, path, o)
		return best.client, best.err
	}
}

// A description is the outcome of DESCRIBE at one origin. link is nil if the dial failed.
type description struct {
	link   *proxy.Link
	client *rtspclient.Client
	err    error
}

// findRecording describes the recording at an origin that has it.
func (l *Library) findRecording(ctx context.Context, path string, o rtspclient.Options) description {
	first := l.describeAt(ctx, proxy.DialRequest{Path: path, Direct: true}, o)
	if first.link == nil {
		return first
	}
	result := search.Result[description]{Origin: first.link.Origin, Answer: live.AnswerOf(first.err), Value: first}
	return search.Run(ctx, first.link.Search, result, search.Request[description]{
		Ask: func(ctx context.Context, origin string) (d description, _ search.Answer) {
			defer proxy.Recover(l.log, proxy.ScopeSource, func(err error) { d.err = err })
			d = l.describeAt(ctx, proxy.DialRequest{Path: path, Direct: true, Origin: origin}, o)
			return d, live.AnswerOf(d.err)
		},
		Discard: func(d description) {
			if d.err == nil {
				d.client.Teardown()
			}
		},
	}).Value
}

func (l *Library) describeAt(ctx context.Context, w proxy.DialRequest, o rtspclient.Options) (d description) {
	if d.link, d.err = l.Upstream.DialRTSP(ctx, w); d.err != nil {
		return description{err: proxy.Refused(d.err)}
	}
	if o.Conn, d.err = d.link.Secure(ctx); d.err != nil {
		d.link.Close() //nolint:errcheck // the handshake error is the one to report
		return d
	}
	o.URL = d.link.URL.String()
	began := time.Now()
	d.client, d.err = rtspclient.Describe(ctx, o)
	outcome.CountAnswer(ctx, d.link, live.AnswerOf(d.err), began)
	return d
}
