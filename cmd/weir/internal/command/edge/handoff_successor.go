package edge

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/server/cluster"
)

// An upgraded process has left the cluster, and its configuration no longer changes. It therefore gets all that it
// lacks from the node's newest process, with handoff requests in the opposite direction.

// A successorIntroduction is the argument of successorRequest.
type successorIntroduction struct {
	streamHandoffEndpoint
	Caller  string                  // identifies the older process in its requests for streams
	Holders map[string]proxy.Holder // by ID; see proxy.Successor.HolderAtSuccessor
}

// A newestProcess is the process that has last introduced itself.
type newestProcess struct {
	handoffClient
	caller   string
	replaced chan struct{} // closed when there is a newer one
}

// A successorSlot holds the node's newest process, unless that is this one. It implements [proxy.Successor].
type successorSlot struct {
	newest  atomic.Pointer[newestProcess]
	holders atomic.Pointer[map[string]proxy.Holder] // of its last introduction
}

func (s *successorSlot) set(in successorIntroduction) {
	s.holders.Store(&in.Holders)
	if p := s.get(); p != nil && p.streamHandoffEndpoint == in.streamHandoffEndpoint {
		return
	}
	p := &newestProcess{caller: in.Caller, replaced: make(chan struct{})}
	p.streamHandoffEndpoint = in.streamHandoffEndpoint
	if old := s.newest.Swap(p); old != nil {
		close(old.replaced)
	}
}

// get returns the newest process, or nil if there is none or it has exited.
func (s *successorSlot) get() *newestProcess {
	if p := s.newest.Load(); p != nil && !p.isGone.Load() {
		return p
	}
	return nil
}

var errSuccessorUnavailable = errors.New("the new process does not serve the request")

// HasSuccessor reports whether this process has been upgraded, and a newer one runs.
func (s *successorSlot) HasSuccessor() bool { return s.get() != nil }

// SuccessorMovesAll implements [proxy.Successor]. It is false after a rollback to a release that does not.
func (s *successorSlot) SuccessorMovesAll() bool {
	p := s.get()
	return p != nil && p.AwaitsMoves
}

// HolderAtSuccessor returns the best claim to a stream that the newest process has reported.
func (s *successorSlot) HolderAtSuccessor(id string) (h proxy.Holder, ok bool) {
	if all := s.holders.Load(); all != nil {
		h, ok = (*all)[id]
	}
	return h, ok
}

// DialSuccessor connects to the newest process, which opens the stream at path as it would for a viewer.
func (s *successorSlot) DialSuccessor(ctx context.Context, path, failed string) (*proxy.Link, error) {
	p := s.get()
	if p == nil {
		return nil, errSuccessorUnavailable
	}
	c := p.dial(ctx, openPrefix+p.caller+" "+url.QueryEscape(failed)+" "+path)
	if c == nil {
		return nil, errSuccessorUnavailable
	}
	return &proxy.Link{
		Conn: c, URL: &url.URL{Scheme: "rtsp", Host: p.Addr, Path: path}, Origin: "the new process",
		Mark: "borrowed", Leave: p.replaced, Fail: func(error) {},
	}, nil
}

// A successorCluster finds and reads the recordings of other edges through the newest process. Until that has joined
// the cluster, it uses what this process knows.
type successorCluster struct {
	*cluster.Upstream
	successor *successorSlot
}

// AllHolders is like [cluster.Upstream.AllHolders], but may block.
func (c successorCluster) AllHolders(key string) []proxy.Holder {
	if p := c.successor.get(); p != nil {
		if all, _ := callProcess[[]proxy.Holder](context.Background(), p, holdersRequest, []byte(key)); all != nil {
			return all
		}
	}
	return c.Upstream.AllHolders(key)
}

// AskEdge implements proxy.PeerRequester.
func (c successorCluster) AskEdge(edge string, req *http.Request) (*http.Response, error) {
	if p := c.successor.get(); p != nil {
		if res, err := p.askEdge(edge, req); err == nil {
			return res, nil
		}
	}
	return c.Upstream.AskEdge(edge, req)
}

// edgeHeader names the edge that an edgeRequest is for.
const edgeHeader = "Weir-Edge"

func (p *newestProcess) askEdge(edge string, req *http.Request) (res *http.Response, err error) {
	c := p.dial(req.Context(), edgeRequest)
	if c == nil {
		return nil, errSuccessorUnavailable
	}
	body := &connBody{conn: c, stop: context.AfterFunc(req.Context(), func() { c.Close() })}
	req = req.Clone(req.Context())
	req.Header.Set(edgeHeader, edge)
	if err = req.Write(c); err == nil {
		res, err = http.ReadResponse(bufio.NewReader(c), req)
	}
	if err != nil {
		return nil, errors.Join(err, body.Close())
	}
	body.Reader, res.Body = res.Body, body
	return res, nil
}

// A connBody is a response body that has a connection to itself.
type connBody struct {
	io.Reader
	conn net.Conn
	stop func() bool
}

func (b *connBody) Close() error {
	b.stop()
	return b.conn.Close()
}

// rejoinTimeout is how long the new process of an upgrade may take to learn the announcements of other edges.
const rejoinTimeout = 10 * time.Second

// addClusterHandlers adds the requests of a successorCluster.
func addClusterHandlers(handlers map[string]handoffHandler, peers *cluster.Upstream) {
	began := time.Now()
	handlers[holdersRequest] = withArgument(func(key []byte) []proxy.Holder {
		all := peers.AllHolders(string(key))
		if all == nil && time.Since(began) > rejoinTimeout {
			return []proxy.Holder{}
		}
		return all
	})
	handlers[edgeRequest] = func(in io.Reader, out io.Writer) error {
		req, err := http.ReadRequest(bufio.NewReader(in))
		if err != nil {
			return err
		}
		res, err := peers.AskEdge(req.Header.Get(edgeHeader), req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		return res.Write(out)
	}
}
