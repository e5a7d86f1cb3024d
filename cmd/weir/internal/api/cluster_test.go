package api

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/stream"
)

// A gossipStore keeps the latest message of each topic, as the other edges do.
type gossipStore struct {
	proxy.Peers
	messages map[string]string
}

func (g *gossipStore) Tell(topic string, b []byte, _ time.Duration) { g.messages[topic] = string(b) }

func TestRestartedEdgeWithdrawsPulls(t *testing.T) {
	peers := &gossipStore{messages: map[string]string{}}
	before, after := loadReporter{peers: peers}, loadReporter{peers: peers}
	before.publish(LoadSample{}, []stream.ActiveStream{{Key: stream.Key{Path: "/a"}}})
	after.publish(LoadSample{}, nil)
	if pulls := peers.messages[pullTopic(0)]; pulls != "" {
		t.Errorf("the other edges still have the pulls %q", pulls)
	}
}

func TestGossipedPullsAreBounded(t *testing.T) {
	live := []stream.ActiveStream{{Key: stream.Key{Path: "/a"}, Origin: "edge b"}}
	if got := decodePulls([]byte(encodePulls(live)[0])); !slices.Equal(got, []ClusterPull{{"/a", "b"}}) {
		t.Errorf("pulls %v", got)
	}
	for i := range 5000 {
		live = append(live, stream.ActiveStream{Key: stream.Key{Path: fmt.Sprint("/cam/", i)}, Origin: "10.0.0.1:554"})
	}
	for _, message := range encodePulls(live) {
		if len(message) > maxGossipSize || len(decodePulls([]byte(message))) < 80 {
			t.Errorf("a message has %d bytes", len(message))
		}
	}
}

func FuzzDecodePulls(f *testing.F) {
	f.Add([]byte("/a\tb\n/c\t\nd"))
	f.Fuzz(func(_ *testing.T, message []byte) { decodePulls(message) })
}

func TestHistoryKeepsLastHour(t *testing.T) {
	var l loadSampleLog
	for i := range 2 * maxSamples {
		l.add(LoadSample{Time: time.Unix(int64(i), 0), Viewers: i})
	}
	if all := l.after(time.Time{}); len(all) != maxSamples || len(l.after(all[maxSamples-2].Time)) != 1 {
		t.Errorf("%d samples", len(all))
	}
}
