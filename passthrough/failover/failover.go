// Package failover has the flags that say for what an origin that dies is replaced under its viewers.
// The way to the origins, the relay and the splitter heed them.
package failover

import (
	"errors"
	"flag"
	"slices"
	"strings"
)

// For says for what an origin that dies is replaced by another without the
// viewer being told: "live", "vod" and "http", separated by commas, or "off".
type Kinds string // default live,vod,http

var _ flag.Value = (*Kinds)(nil)

// defaultFailover stands for "".
const defaultFailover = Kinds("live,vod,http")

// Names of flags.
const (
	failoverName = "origin.failover"
	strictName   = "origin.strict"
)

// Of is what a set of flags says of failover, if it has its flags.
func FromFlags(fs *flag.FlagSet) (kind Kinds, strict bool) {
	kind = defaultFailover
	if f := fs.Lookup(failoverName); f != nil {
		kind = *f.Value.(*Kinds)
	}
	if f := fs.Lookup(strictName); f != nil {
		strict = f.Value.String() == "true"
	}
	return kind, strict
}

// Flag declares -origin.failover, which sets f, and -origin.strict. They are
// declared once, for all parts that heed them.
func Flag(fs *flag.FlagSet, f *Kinds) {
	*f = defaultFailover
	fs.Bool(strictName, false, "let another origin go on with an RTSP stream only if its description has the same parameter sets (SPS, PPS, VPS). That is for recorders that read them there only. Otherwise sets that differ are sent before each key frame")
	fs.Var(f, failoverName, "`kinds` of viewers who go on with another origin when theirs dies: live, vod and http, between commas, or off. The others are disconnected, and dial again")
}

// Set implements flag.Value.
func (f *Kinds) Set(s string) error {
	if s == "off" {
		*f = Kinds(s)
		return nil
	}
	for kind := range strings.SplitSeq(s, ",") {
		if !slices.Contains([]string{"live", "vod", "http"}, kind) {
			return errors.New("must be some of live,vod,http, or off")
		}
	}
	*f = Kinds(s)
	return nil
}

// String implements flag.Value.
func (f *Kinds) String() string {
	if f == nil || *f == "" {
		return string(defaultFailover)
	}
	return string(*f)
}

// Has reports whether what ("live", "vod", "http") goes on.
func (f *Kinds) Has(kind string) bool {
	for one := range strings.SplitSeq(f.String(), ",") {
		if one == kind {
			return true
		}
	}
	return false
}
