// Package passthrough provides the mode that proxies requests to origins, and the origin load balancer that all modes
// use.
//
//	viewer ──► relay.Relay ──► origin.Balancer ──► one of several origins
//
// This package only re-exports names from its subpackages:
//
//   - origin selects and dials origins.
//   - relay is the mode; it proxies RTSP sessions and HTTP requests.
//   - agent is the sidecar that reports an origin's health and load to edges.
//   - failover has the failover flags that origin and relay share.
//   - health has the health checks that origin and agent share.
//   - report defines the message that agents send to edges.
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

// Types of the load balancer. See packages origin, report and health.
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

// The gossip topic and the lifetime of agent reports.
const (
	ReportTopic = report.Topic
	ReportTTL   = report.TTL
)

// OriginFlags registers the balancer's flags in fs.
func OriginFlags(fs *flag.FlagSet) *OriginOptions { return origin.Flags(fs) }

// ValidateSource checks a -source value of the form PATH=URL#options.
func ValidateSource(s string) error { return origin.ValidateSource(s) }

// NewBalancer returns a Balancer for o. It panics if o is not valid.
func NewBalancer(o OriginOptions, reg prometheus.Registerer, log *zap.Logger) *Balancer {
	return origin.NewBalancer(o, reg, log)
}

// ParseReport decodes an agent's report.
func ParseReport(b []byte) (Report, error) { return report.Parse(b) }

// ParseProbe parses the value of an origin's probe= option.
func ParseProbe(s string) (Probe, error) { return health.ParseProbe(s) }

// FailoverKinds lists the kinds of session that fail over to another origin.
type FailoverKinds = failover.Kinds

// FailoverFlag registers -origin.failover and -origin.strict in fs.
func FailoverFlag(fs *flag.FlagSet, f *FailoverKinds) { failover.Flag(fs, f) }

// Types of the passthrough mode. See package relay.
type (
	Relay         = relay.Relay
	Options       = relay.Options
	RelayStatus   = relay.Status
	SessionStatus = relay.SessionStatus
)

// Flags registers the mode's flags in fs and returns its constructor.
func Flags(fs *flag.FlagSet) proxy.ModeBuilder { return relay.Flags(fs) }

// New validates the options and returns a Relay.
func New(o Options, env proxy.Env) (*Relay, error) { return relay.New(o, env) }

// Types of the origin sidecar. See package agent.
type (
	Agent         = agent.Agent
	AgentOptions  = agent.Options
	AgentService  = agent.Service
	AgentStatus   = agent.Status
	ServiceStatus = agent.ServiceStatus
)

// AgentFlags registers the agent's flags in fs.
func AgentFlags(fs *flag.FlagSet) *AgentOptions { return agent.Flags(fs) }

// NewAgent validates the options and returns an Agent.
func NewAgent(o AgentOptions, peers proxy.Peers, reg prometheus.Registerer, log *zap.Logger) (*Agent, error) {
	return agent.New(o, peers, reg, log)
}
