package stream

import "weir/proxy/config/source"

// A Catalog knows the configuration and the state of the sources.
type Catalog interface {
	// HasOrigins reports whether paths other than the configured sources may be live streams at an origin.
	HasOrigins() bool
	// SourceTarget returns the URL and the options of the source at path, credentials included, or "".
	SourceTarget(path string) string
	// SourceOrigins returns the origins of the source at path in order of preference, or nil unless it has backups.
	SourceOrigins(path string) []source.FailoverOrigin
	// Lists returns the channel lists. The caller must not modify them.
	Lists() []source.List
	// ListOf returns the channel list that the source at path comes from. Its Path is empty if there is none.
	ListOf(path string) source.List
	// Streams returns the tracker that health checks report to, or nil.
	Streams() *StateTracker
}
