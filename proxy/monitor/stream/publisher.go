package stream

import "time"

// A Role says when the viewers of a path see one of its publishers.
type Role string

// The roles of publishers.
const (
	Primary Role = "primary"
	Backup  Role = "backup" // shown while the primary does not deliver
)

// A PublisherState says what becomes of a publisher's media.
type PublisherState string

// The states of a publisher.
const (
	PublisherActive  PublisherState = "active"  // viewers see it
	PublisherStandby PublisherState = "standby" // it delivers, but viewers see another one
	PublisherSilent  PublisherState = "silent"  // it is connected, but does not deliver
)

// A Client describes the connection of a publisher. It contains no credentials.
type Client struct {
	Protocol  string `json:"protocol"`
	Address   string `json:"address"`
	User      string `json:"user,omitempty"`
	UserAgent string `json:"user_agent,omitempty"`
}

// A Publisher is an encoder that pushes a stream to this node.
type Publisher struct {
	ID    string         `json:"id"`
	Path  string         `json:"path"`
	Role  Role           `json:"role"`
	State PublisherState `json:"state"`
	Since time.Time      `json:"since"` // when it connected
	Client

	Tracks           []Track `json:"tracks,omitempty"`
	Bitrate          int64   `json:"in_bits_per_second"`
	Bytes            uint64  `json:"received_bytes"`
	LostPackets      uint64  `json:"lost_packets"`
	KeyframeInterval float64 `json:"keyframe_interval_s,omitempty"` // the last one
	Reception

	// These are set if it is forwarded to an origin. Path then lacks the stream's name.
	Origin string      `json:"origin,omitempty"` // empty while no origin has the stream
	Push   *PushStatus `json:"push,omitempty"`
}
