package splitter

import (
	"context"
	"errors"
	"net/url"
	"time"

	"weir/proxy"
	"weir/proxy/rtp"
	"weir/proxy/rtspclient"
	"weir/proxy/sdp"
	"weir/splitter/flow"
)

// An rtspReader is a viewer of its source.
type rtspReader struct {
	pl        *pull
	view      *rtspclient.Client
	given     *url.URL // of the link, as the upstream has given it; nil if another is asked for
	media     []int    // by the viewer's track: which one of the description's media it is
	transport string   // "tcp", "udp" or "auto"
	order     []rtp.ReorderBuffer
}

// describe implements reader.
func (r *rtspReader) describe(ctx context.Context) (*sdp.Session, error) {
	conn, err := r.pl.link.Secure(ctx)
	if err == nil {
		r.view, err = rtspclient.Describe(ctx, r.options(conn))
	}
	if err != nil {
		return nil, err
	}
	if h, query := r.view.Header(), r.pl.of.query; r.pl.fromEdge() && query != "" && h.Get(queryField) != query {
		return nil, &proxy.Refusal{Reason: proxy.PeerChain, Err: errOldEdge}
	}
	s := r.view.SDP()
	for i, m := range s.Media {
		if !m.BackChannel {
			r.media = append(r.media, i)
		}
	}
	return s, nil
}

// handOver ends a pull that has only described the stream, and returns what was found for the next rung: nothing if
// it is not from an origin, or from one that another has sent us to.
func (pl *pull) handOver() *proxy.DescribeResult {
	r, ok := pl.reader.(*rtspReader)
	if !ok || pl.fromEdge() || r.given == nil {
		pl.close()
		return nil
	}
	conn, answer, cseq := r.view.Hijack()
	if conn == nil {
		pl.close()
		return nil
	}
	pl.of.current = nil
	link := *pl.link
	link.URL = r.given
	return &proxy.DescribeResult{Link: &link, Conn: conn, Query: pl.of.query, Answer: answer, CSeq: cseq}
}

// setUp implements reader. It takes the tracks towards viewers, as far as they are to be had.
func (r *rtspReader) setUp(ctx context.Context) error {
	if r.pl.fromEdge() || r.pl.link.TLS != nil { // between edges, and under TLS, media stay in the connection
		r.transport = "tcp"
	}
	r.order = nil
	err := error(nil)
	if r.transport != "tcp" {
		r.order = make([]rtp.ReorderBuffer, len(r.media))
		err = r.view.SetUp(ctx, "udp")
	}
	switch {
	case r.transport == "auto" && errors.Is(err, rtspclient.ErrBadResponse): // it has set up another transport than it was asked for
		return r.again(ctx)
	case r.transport == "tcp", r.transport == "auto" && answered(err):
		r.transport, r.order = "tcp", nil
		err = r.view.SetUp(ctx, "tcp")
	}
	if err != nil {
		return err
	}
	for i, t := range r.view.Tracks() {
		r.pl.sdp.Media[r.media[i]].Missing = t.Refused
	}
	return nil
}

// play implements reader.
func (r *rtspReader) play(ctx context.Context) error {
	if err := r.view.Play(ctx, "npt=0.000-"); err != nil {
		return err
	}
	r.pl.begin()
	if r.transport == "auto" && !r.arrives(ctx) {
		return r.fallBack(ctx, r.pl.flow.Load())
	}
	return nil
}

// run implements reader.
func (r *rtspReader) run(ctx context.Context) error { return r.view.Run(ctx) }

// udpPatience is how long media may take to arrive over UDP, which a firewall may keep away without a word.
const udpPatience = 3 * time.Second

// arrives waits for the first packet.
func (r *rtspReader) arrives(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, udpPatience)
	defer cancel()
	for {
		select {
		case <-time.After(10 * time.Millisecond):
			if _, plays := r.pl.pulse.ActiveFor(); plays {
				return true
			}
		case <-r.pl.ended:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// fallBack goes over to TCP, for good: UDP does not get through.
func (r *rtspReader) fallBack(ctx context.Context, in *flow.Flow) error {
	r.pl.of.transport = "tcp"
	if err := r.again(ctx); err != nil {
		return err
	}
	in.Begin(r.pl.sdp, time.Now())
	return r.play(ctx)
}

// again begins anew at the same origin, over TCP.
func (r *rtspReader) again(ctx context.Context) error {
	pl := r.pl
	pl.end()
	r.view = nil
	link, err := pl.upstream.DialRTSP(ctx, proxy.DialRequest{Path: pl.of.path, Direct: true, Origin: pl.link.Origin})
	if err != nil {
		return proxy.Refused(err)
	}
	pl.link.Close()
	link.URL = pl.link.URL
	was := pl.sdp
	pl.link, r.transport, r.media = link, "tcp", nil
	if err := pl.describe(ctx); err != nil {
		return err
	}
	if !sdp.Compatible(was, pl.sdp, false) {
		return &proxy.Refusal{Reason: proxy.OriginBad, Err: errOther}
	}
	return r.setUp(ctx)
}

// leave implements reader.
func (r *rtspReader) leave() {
	if r.view != nil {
		r.view.Teardown()
	}
}
