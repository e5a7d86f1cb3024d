package webrtc

import (
	"flag"
	"strings"

	"go.uber.org/zap"
)

// Flags are the values of the -webrtc.* flags; see ParseOptions.
type Flags struct {
	Addresses, ICEServers string
	// IsEnabled reports whether the node has the listener, whose flag package front declares.
	IsEnabled func() bool
}

// Declare declares the flags.
func (f *Flags) Declare(fs *flag.FlagSet) {
	fs.Var((*listFlag)(&f.Addresses), "webrtc.address",
		"public `HOST[:PORT]` at which peers reach the -webrtc port, behind NAT or in a container; repeatable. Empty "+
			"offers the addresses of this machine")
	fs.Var((*listFlag)(&f.ICEServers), "webrtc.ice-server",
		"`URI` of a server that WebRTC clients are told of, as stun:HOST[:PORT] or turn:USER:PASSWORD@HOST[:PORT]; "+
			"repeatable. With the USER AUTH_SECRET, PASSWORD is the TURN server's shared secret, and clients get "+
			"passwords that expire. Only clients that cannot reach the -webrtc port need one")
	f.IsEnabled = func() bool {
		listener := fs.Lookup(Protocol)
		return listener != nil && listener.Value.String() != ""
	}
}

// Validate returns an error for an invalid value.
func (f *Flags) Validate() error {
	_, err := ParseOptions(f.Addresses, f.ICEServers)
	return err
}

// Options parses the flags, which must be valid. If WebRTC is disabled, ok is false, and unused flags get a warning.
func (f *Flags) Options(log *zap.Logger) (o Options, ok bool) {
	if !f.IsEnabled() {
		if f.Addresses != "" || f.ICEServers != "" {
			log.Warn("-webrtc.address and -webrtc.ice-server have no effect without -webrtc, such as -webrtc :8189")
		}
		return o, false
	}
	o, _ = ParseOptions(f.Addresses, f.ICEServers)
	return o, true
}

// A listFlag is a repeatable flag.
type listFlag string

// String implements flag.Value. It leaves out passwords.
func (l *listFlag) String() string { return RedactICEServers(string(*l)) }

// Set implements flag.Value.
func (l *listFlag) Set(s string) error {
	*l = listFlag(strings.TrimSpace(string(*l) + " " + s))
	return nil
}
