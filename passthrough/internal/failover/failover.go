// Package failover defines the flags that select which sessions fail over to another origin. The balancer, the relay
// and the splitter share them.
package failover

import (
	"errors"
	"flag"
	"slices"
	"strings"
)

// Kinds lists the kinds of session that fail over transparently when their origin dies. It is a comma-separated subset
// of "live", "vod" and "http", or "off".
type Kinds string // default live,vod,http

var _ flag.Value = (*Kinds)(nil)

// defaultKinds is the meaning of an empty Kinds.
const defaultKinds = Kinds("live,vod,http")

// Flag names.
const (
	failoverName = "origin.failover"
	strictName   = "origin.strict"
)

// FromFlags returns the failover settings in fs, or the defaults if [Flag] has not registered them.
func FromFlags(fs *flag.FlagSet) (kind Kinds, strict bool) {
	kind = defaultKinds
	if f := fs.Lookup(failoverName); f != nil {
		kind = *f.Value.(*Kinds)
	}
	if f := fs.Lookup(strictName); f != nil {
		strict = f.Value.String() == "true"
	}
	return kind, strict
}

// Flag registers -origin.failover, which sets f, and -origin.strict. Call it once per flag set; other packages read the
// values with [FromFlags].
func Flag(fs *flag.FlagSet, f *Kinds) {
	*f = defaultKinds
	fs.Bool(strictName, false,
		"fail an RTSP stream over only to an origin with identical parameter sets (SPS, PPS, VPS), for "+
			"recorders that read them only from the SDP. Otherwise differing sets are sent before each keyframe")
	fs.Var(f, failoverName,
		"`kinds` of session that fail over to another origin: a comma-separated list of live, vod and http, or "+
			"off. Other sessions are disconnected when their origin fails")
}

// Set implements [flag.Value].
func (k *Kinds) Set(s string) error {
	if s == "off" {
		*k = Kinds(s)
		return nil
	}
	for kind := range strings.SplitSeq(s, ",") {
		if !slices.Contains([]string{"live", "vod", "http"}, kind) {
			return errors.New("must be a comma-separated list of live, vod and http, or off")
		}
	}
	*k = Kinds(s)
	return nil
}

// String implements [flag.Value].
func (k *Kinds) String() string {
	if k == nil || *k == "" {
		return string(defaultKinds)
	}
	return string(*k)
}

// Has reports whether failover is enabled for kind, which is "live", "vod" or "http".
func (k *Kinds) Has(kind string) bool {
	for one := range strings.SplitSeq(k.String(), ",") {
		if one == kind {
			return true
		}
	}
	return false
}
