// Package passthrough is the rung for what the origin itself must serve, and the
// way to the origins for every rung.
//
//	viewer ──► relay.Relay ──► origin.Balancer ──► one of several origins
//
// Its packages do the work, and it has names for what others use of them: origin turns "this path, please" into a
// connection to a server that has it; relay is the mode, which hands on what only an origin can serve;
// agent stands beside an origin and tells edges of it. What the first two have in common, when an
// origin that dies is replaced under its viewers, is in failover. What the first and the last have in
// common is in health (how a server is) and report (what an agent tells).
package passthrough

import (
	"flag"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/passthrough/agent"
	"weir/passthrough/failover"
	"weir/passthrough/health"
	"weir/passthrough/origin"
	"weir/passthrough/relay"
	"weir/passthrough/report"
	"weir/proxy"
)

// The way to the origins: see package origin.
type (
	Balancer         = origin.Balancer
	OriginOptions    = origin.Options
	OriginStatus     = origin.OriginStatus
	Status           = origin.Status
	DiscoveredOrigin = report.DiscoveredOrigin
	Report           = report.Report
	Probe            = health.Probe
	Target           = health.Target
)

// What agents say is told under this topic, for so long.
const (
	ReportTopic = report.Topic
	ReportTTL   = report.TTL
)

// OriginFlags declares the flags of the way to the origins.
func OriginFlags(fs *flag.FlagSet) *OriginOptions { return origin.Flags(fs) }

// ValidateSource reports what is wrong with PATH=URL#options, as -splitter.source has it.
func ValidateSource(s string) error { return origin.ValidateSource(s) }

// NewBalancer returns a Balancer of options that Validate has passed; it panics where that is not so.
func NewBalancer(o OriginOptions, reg prometheus.Registerer, log *zap.Logger) *Balancer {
	return origin.NewBalancer(o, reg, log)
}

// ParseReport reads what an agent says.
func ParseReport(b []byte) (Report, error) { return report.Parse(b) }

// ParseProbe reads a probe as -origin.probe has it.
func ParseProbe(s string) (Probe, error) { return health.ParseProbe(s) }

// Failover says for what an origin that dies is replaced.
type Failover = failover.Kinds

// FailoverFlag declares -origin.failover and -origin.strict.
func FailoverFlag(fs *flag.FlagSet, f *Failover) { failover.Flag(fs, f) }

// The mode: see package relay.
type (
	Relay         = relay.Relay
	Options       = relay.Options
	RelayStatus   = relay.Status
	SessionStatus = relay.SessionStatus
)

// Flags declares the mode's flags and returns how it is built.
func Flags(fs *flag.FlagSet) proxy.ModeBuilder { return relay.Flags(fs) }

// New returns a Relay.
func New(o Options, env proxy.Env) (*Relay, error) { return relay.New(o, env) }

// What stands beside an origin: see package agent.
type (
	Agent         = agent.Agent
	AgentOptions  = agent.Options
	AgentService  = agent.Service
	AgentStatus   = agent.Status
	ServiceStatus = agent.ServiceStatus
)

// AgentFlags declares an agent's flags.
func AgentFlags(fs *flag.FlagSet) *AgentOptions { return agent.Flags(fs) }

// NewAgent returns an Agent.
func NewAgent(o AgentOptions, peers proxy.Peers, reg prometheus.Registerer, log *zap.Logger) (*Agent, error) {
	return agent.New(o, peers, reg, log)
}
