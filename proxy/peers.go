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
	// Retain is like Tell, but the message lasts until this node replaces it or leaves the cluster.
	Retain(topic string, b []byte)
	// Retained yields the message that each other live node retains on a topic.
	Retained(topic string) iter.Seq2[string, []byte]
}

// Alone is the Peers of a node without a cluster.
var Alone Peers = noPeers{}

type noPeers struct{}

func (noPeers) Owner(string) (string, bool)                       { return "", true }
func (noPeers) Tell(string, []byte, time.Duration)                {}
func (noPeers) Told(string) iter.Seq2[string, []byte]             { return func(func(string, []byte) bool) {} }
func (noPeers) Retain(string, []byte)                             {}
func (p noPeers) Retained(topic string) iter.Seq2[string, []byte] { return p.Told(topic) }

// PlacementHeader carries Placer.PlacementOf between edges. A response has it only if its request had.
const PlacementHeader = "Weir-Origin"

// SchemeHeader is "https" in an edge's response to a peer, if it has heeded the X-Forwarded-Proto of the request.
const SchemeHeader = "Weir-Scheme"

// RelayHeader asks a peer to pass a request to the origin without its cache. A peer that has done so returns it.
const RelayHeader = "Weir-Relay"

// OwnMediaHeader marks a response of the VOD library, which is the same for all viewers. Only a peer gets it from a
// cache.
const OwnMediaHeader = "Weir-Own-Media"
