package api

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/stream"
)

// A Cluster lists the nodes that this one knows, including itself.
type Cluster struct {
	Enabled bool          `json:"enabled"`
	Name    string        `json:"name"` // of this node
	Nodes   []ClusterNode `json:"nodes"`
}

// A ClusterNode is an edge or an agent.
type ClusterNode struct {
	Name     string        `json:"name"`
	Role     string        `json:"role"`
	State    string        `json:"state"`
	Since    time.Time     `json:"since"`
	Started  time.Time     `json:"started"`
	Address  string        `json:"address"`
	Modes    []string      `json:"modes,omitempty"`
	Services []string      `json:"services,omitempty"`
	Load     *LoadSample   `json:"load,omitempty"` // nil unless it is an edge that reports it
	Pulls    []ClusterPull `json:"pulls,omitempty"`
}

// A ClusterPull is a live stream that an edge pulls.
type ClusterPull struct {
	Stream string `json:"stream"`         // as in stream.Key.String
	Peer   string `json:"peer,omitempty"` // the edge that it is pulled from; empty for an origin
}

// An edge gossips its latest Sample as JSON in loadTopic. Its pulls are lines of "STREAM\tPEER", spread over pullTopics
// topics.
const (
	loadTopic     = "load"
	pullTopics    = 8
	maxGossipSize = 1000 // bytes; see proxy.Peers
	loadTTL       = 6 * sampleInterval
	pullsTTL      = 10 * time.Minute
)

func pullTopic(i int) string { return "pulls." + strconv.Itoa(i) }

// A loadReporter gossips an edge's load and pulls. It repeats unchanged pulls only before they expire. Its first report
// includes the empty topics, to replace what a previous process of the same edge left in them.
type loadReporter struct {
	peers  proxy.Peers
	sent   [pullTopics]string
	sentAt [pullTopics]time.Time
}

func (l *loadReporter) publish(sample LoadSample, live []stream.ActiveStream) {
	if l.peers == proxy.Alone {
		return
	}
	load, _ := json.Marshal(sample) // has no value that can fail
	l.peers.Tell(loadTopic, load, loadTTL)
	for i, text := range encodePulls(live) {
		if l.sentAt[i].IsZero() || text != l.sent[i] || text != "" && time.Since(l.sentAt[i]) > pullsTTL/10 {
			l.peers.Tell(pullTopic(i), []byte(text), pullsTTL)
			l.sent[i], l.sentAt[i] = text, time.Now()
		}
	}
}

// encodePulls returns the messages of the pull topics. If not all pulls fit, it prefers those from origins.
func encodePulls(live []stream.ActiveStream) (messages [pullTopics]string) {
	pulls := make([]ClusterPull, len(live))
	for i, r := range live {
		pulls[i].Stream = r.String()
		if peer, ok := strings.CutPrefix(r.Origin, "edge "); ok {
			pulls[i].Peer = peer
		}
	}
	slices.SortFunc(pulls, func(a, b ClusterPull) int {
		return cmp.Or(cmp.Compare(a.Peer, b.Peer), cmp.Compare(a.Stream, b.Stream))
	})
	for _, p := range pulls {
		line := p.Stream + "\t" + p.Peer + "\n"
		hasRoom := func(message string) bool { return len(message)+len(line) <= maxGossipSize }
		if i := slices.IndexFunc(messages[:], hasRoom); i >= 0 {
			messages[i] += line
		}
	}
	return messages
}

func decodePulls(message []byte) (pulls []ClusterPull) {
	for line := range strings.Lines(string(message)) {
		if name, peer, ok := strings.Cut(strings.TrimSuffix(line, "\n"), "\t"); ok {
			pulls = append(pulls, ClusterPull{name, peer})
		}
	}
	return pulls
}

func (s *Server) cluster(*http.Request) (c Cluster, err error) {
	if part := s.part("cluster"); part != nil {
		c, err = statusOf[Cluster](part)
		c.Enabled = true
	}
	c.Name, c.Nodes = s.states.Events.Node, append([]ClusterNode{}, c.Nodes...)
	loads, pulls := maps.Collect(s.cfg.Peers.Told(loadTopic)), map[string][]ClusterPull{}
	for i := range pullTopics {
		for name, message := range s.cfg.Peers.Told(pullTopic(i)) {
			pulls[name] = append(pulls[name], decodePulls(message)...)
		}
	}
	for i := range c.Nodes {
		n, load := &c.Nodes[i], new(LoadSample)
		if n.Name == c.Name {
			own := encodePulls(s.liveStreams())
			n.Load, n.Pulls = s.samples.latest(), decodePulls([]byte(strings.Join(own[:], "")))
		} else if json.Unmarshal(loads[n.Name], load) == nil {
			n.Load, n.Pulls = load, pulls[n.Name]
		}
	}
	return c, err
}
