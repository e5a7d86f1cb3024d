package publish

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

const (
	listingInterval = time.Second
	listingTopics   = 4
	topicSize       = 1000 // bytes; see proxy.Peers
)

// A Listing gossips the paths that are published at this edge, for the lists that viewers get at the others. The
// proxy.Directory cannot provide them, since it holds only hashes.
type Listing struct {
	*Hub
	peers proxy.Peers
}

// NewListing returns the listing of a hub's publishers.
func NewListing(h *Hub, peers proxy.Peers) Listing { return Listing{h, peers} }

func listingTopic(i int) string { return "published-" + strconv.Itoa(i) }

// Run keeps the other edges up to date until ctx is done.
func (l Listing) Run(ctx context.Context) {
	var sent [listingTopics][]byte
	lastOmitted := 0
	for l.peers != proxy.Alone && len(l.cfg.Rules) > 0 && proxy.Sleep(ctx, listingInterval) {
		messages, omitted := packPaths(l.ownPaths())
		for i, b := range messages {
			if !bytes.Equal(b, sent[i]) {
				l.peers.Retain(listingTopic(i), b)
			}
		}
		if omitted > 0 && lastOmitted == 0 {
			l.cfg.Log.Warn("too many streams are published here for other edges to list them all; they still play there",
				zap.Int("unlisted", omitted))
		}
		sent, lastOmitted = messages, omitted
	}
}

// ownPaths returns the sorted paths that have a publisher at this edge.
func (l Listing) ownPaths() (paths []string) {
	for _, s := range l.sessions() {
		paths = append(paths, s.path)
	}
	return slices.Compact(paths)
}

// packPaths distributes paths over the messages, one to a line, and counts those that do not fit.
func packPaths(paths []string) (messages [listingTopics][]byte, omitted int) {
	for _, path := range paths {
		i := slices.IndexFunc(messages[:], func(b []byte) bool { return len(b)+len(path) < topicSize })
		if i < 0 {
			omitted++
			continue
		}
		messages[i] = append(messages[i], path+"\n"...)
	}
	return messages, omitted
}

// IsOpen reports whether a path, or a member of its ladder, accepts publishers.
func (l Listing) IsOpen(path string) bool {
	return slices.ContainsFunc(l.Feeds.WithMembers(path), l.Hub.IsOpen)
}

// Paths returns the paths that have a publisher at any edge, in no order and possibly repeated.
func (l Listing) Paths() []string {
	paths := l.ownPaths()
	for i := range listingTopics {
		for _, b := range l.peers.Retained(listingTopic(i)) {
			paths = append(paths, strings.Split(string(b), "\n")...)
		}
	}
	return slices.DeleteFunc(paths, func(path string) bool { return !proxy.IsCleanPath(path) || !l.HasPublisher(path) })
}
