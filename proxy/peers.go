package proxy

import (
	"iter"
	"time"
)

// Peers is the cluster as the other components see it. Alone implements it for a single node.
type Peers interface {
	// Owner returns the edge that fetches key from the origin, and whether that is this node.
	Owner(key string) (peer string, self bool)
	// Tell publishes a message of up to 1000 bytes to the other nodes by gossip. The message replaces this node's
	// previous one on the topic, and expires after ttl.
	Tell(topic string, b []byte, ttl time.Duration)
	// Told yields each node's latest message on a topic.
	Told(topic string) iter.Seq2[string, []byte]
}

// RetainingPeers are Peers whose messages can last without being repeated. Nodes of older releases do not see those.
type RetainingPeers interface {
	// Retain is like Tell, but the message lasts until this node replaces it or leaves the cluster.
	Retain(topic string, b []byte)
	// Retained yields the message that each other live node retains on a topic.
	Retained(topic string) iter.Seq2[string, []byte]
}

// Alone is the Peers of a node without a cluster.
var Alone Peers = noPeers{}

type noPeers struct{}

func (noPeers) Owner(string) (string, bool)           { return "", true }
func (noPeers) Tell(string, []byte, time.Duration)    {}
func (noPeers) Told(string) iter.Seq2[string, []byte] { return func(func(string, []byte) bool) {} }
