package edge

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"weir/admission"
)

// These requests take the place of a path on a handoff connection, and are followed by a line with a JSON argument. The
// reply is followed by the JSON result. A release that lacks a request replies that it has no such stream. A process
// that is stalled finds the request in its socket later, so a kick or a ban still reaches it.
const (
	publishersRequest  = "publishers" // the process's own publishers
	forwardedRequest   = "forwarded"  // the RTMP origins that drain, and the publishers that the process forwards
	originsRequest     = "origins"    // replaces the RTMP origins, to which the process forwards publishers
	disconnectRequest  = "disconnect" // ends the publisher with an ID, and reports whether there was one
	setBansRequest     = "bans"       // replaces the manual bans
	mergeTokensRequest = "tokens"     // adds token records
	setDrainsRequest   = "drains"     // replaces the drains that hold at every edge
	sessionsRequest    = "sessions"   // the sessions at each origin
	blocksRequest      = "blocks"     // the blocks of kicked viewers
	admissionRequest   = "admission"  // an adminRequest, and its adminResponse
	listsRequest       = "lists"      // the channel lists
	uplinkRequest      = "uplink"     // see uplink.Sibling.Exchange
	thumbnailsRequest  = "thumbnails" // the thumbnails of the sources
	verdictsRequest    = "verdicts"   // those of the cache, in a format of its own
	sourceRequest      = "source"     // the target of the source at a path
	successorRequest   = "successor"  // a successorIntroduction, and the IDs of the streams that the process pulls

	// An older process sends these to the newest.
	holdersRequest = "holders" // the edges that announce a key; null while that is unknown
	edgeRequest    = "edge"    // an HTTP request for another edge and its response, in place of JSON
)

// handoffResultTimeout limits the transfer of a result, which for channel lists may have hundreds of megabytes.
const handoffResultTimeout = 30 * time.Second

// A handoffHandler reads the argument of a request, and writes its result.
type handoffHandler func(in io.Reader, out io.Writer) error

func withResult[R any](f func() R) handoffHandler {
	return func(_ io.Reader, out io.Writer) error { return json.NewEncoder(out).Encode(f()) }
}

func withArgument[A, R any](f func(A) R) handoffHandler {
	return func(in io.Reader, out io.Writer) error {
		var arg A
		if err := json.NewDecoder(in).Decode(&arg); err != nil {
			return err
		}
		return json.NewEncoder(out).Encode(f(arg))
	}
}

// handoffHandlers returns what this process does for the others, by request.
func (n *Node) handoffHandlers() map[string]handoffHandler {
	handlers := map[string]handoffHandler{
		blocksRequest:      withResult(n.admission.Blocks),
		sourceRequest:      withArgument(n.reloader.currentTarget),
		listsRequest:       withResult(n.lists.Export),
		uplinkRequest:      withArgument(n.reloader.origins.Uplink().NewSibling().Exchange),
		setDrainsRequest:   withArgument(n.replaceDrains),
		sessionsRequest:    withResult(n.reloader.origins.Sessions),
		setBansRequest:     withArgument(func(bans banSet) (_ struct{}) { n.replaceBans(bans); return }),
		mergeTokensRequest: withArgument(func(t tokenSet) (_ struct{}) { n.admission.MergeTokens(t); return }),
		admissionRequest:   withArgument(n.serveNewerGate),
	}
	if n.splitter != nil {
		handlers[thumbnailsRequest] = withResult(n.splitter.Thumbnails)
		handlers[publishersRequest] = withResult(n.splitter.OwnPublishers)
		handlers[forwardedRequest] = withArgument(n.reportForwarded)
		handlers[originsRequest] = withArgument(n.replaceRTMPOrigins)
		handlers[disconnectRequest] = withArgument(n.dropPublisher)
		handlers[successorRequest] = withArgument(func(in successorIntroduction) map[string]bool {
			n.successor.set(in)
			return n.splitter.OwnPulls()
		})
	}
	if n.cache != nil {
		handlers[verdictsRequest] = func(_ io.Reader, out io.Writer) error { return n.cache.ExportVerdicts(out) }
	}
	if n.peerUpstream != nil {
		addClusterHandlers(handlers, n.peerUpstream)
	}
	return handlers
}

// An olderProcess is a process of this node that has been upgraded, and may still have viewers and publishers.
type olderProcess struct {
	handoffClient
	origin     string        // its name as the origin of a stream
	exiting    chan struct{} // closed when it is about to exit
	introduced chan struct{} // closed when pulls is first known

	mu         sync.Mutex
	publishers map[string]inheritanceState // by ID; a publisher that is missing has yet to be inherited
	borrowed   map[string][]*borrowedConn  // by path
	requested  map[string]streamRequest    // by path: the streams that it has asked this process for
	pulls      map[string]bool             // by ID: whether it pulls a stream from its source
	claims     map[string]func()           // withdraw the announcements of those
}

// olderProcesses lists the older processes of a node, oldest first.
type olderProcesses []*olderProcess

func newOlderProcesses(state upgradeHandoffState) (all olderProcesses) {
	endpoints := state.Older
	if state.Streams != nil {
		endpoints = append(endpoints, *state.Streams)
	}
	for i, at := range endpoints {
		p := &olderProcess{
			origin: "the process before", exiting: make(chan struct{}), introduced: make(chan struct{}),
			publishers: map[string]inheritanceState{}, borrowed: map[string][]*borrowedConn{},
			requested: map[string]streamRequest{}, claims: map[string]func(){},
		}
		if i < len(endpoints)-1 {
			p.origin = fmt.Sprint("older process ", i+1)
		}
		p.streamHandoffEndpoint = at
		for _, id := range state.Kicked {
			p.publishers[id] = publisherKicked
		}
		all = append(all, p)
	}
	return all
}

// newest returns the process that has started this one, or nil.
func (all olderProcesses) newest() *olderProcess {
	if len(all) == 0 {
		return nil
	}
	return all[len(all)-1]
}

// running returns the processes that are not known to have exited.
func (all olderProcesses) running() (endpoints []streamHandoffEndpoint) {
	for _, p := range all {
		if !p.isGone.Load() {
			endpoints = append(endpoints, p.streamHandoffEndpoint)
		}
	}
	return endpoints
}

// A handoffDialer is an older or a newer process.
type handoffDialer interface {
	dial(ctx context.Context, request string) net.Conn
}

// callProcess sends a request to another process. ok is false if that has exited, is stalled, or lacks the request.
func callProcess[R, A any](ctx context.Context, p handoffDialer, request string, arg A) (result R, ok bool) {
	line, _ := json.Marshal(arg) // no argument has a value that can fail
	c := p.dial(ctx, request+"\n"+string(line))
	if c == nil {
		return result, false
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(handoffResultTimeout)) //nolint:errcheck // the read fails too
	err := json.NewDecoder(c).Decode(&result)
	return result, err == nil
}

// askOlder is callProcess for a request without an argument.
func askOlder[R any](ctx context.Context, p *olderProcess, request string) (result R, ok bool) {
	return callProcess[R](ctx, p, request, struct{}{})
}

// copyBlocks adds the blocks of the process to gate.
func (p *olderProcess) copyBlocks(gate *admission.Gate) {
	blocks, _ := askOlder[[]admission.Block](context.Background(), p, blocksRequest)
	gate.AddBlocks(blocks)
}
