package demo

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/command/agent"
	"weir/cmd/weir/internal/command/edge"
	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/server/origintest"
)

const (
	freeLoopbackPort      = "127.0.0.1:0"
	discoveryTimeout      = 5 * time.Second
	discoveryPollInterval = time.Millisecond
	playingPollInterval   = 50 * time.Millisecond
)

// enableGossip gives the edge a cluster of its own, whose random key keeps other demos out. It leaves keyFile empty if
// the edge has been given a cluster, which the embedded origins must not join.
func (d *demo) enableGossip(c *edge.Config, log *zap.Logger) {
	hasCluster := false
	c.Flags.Visit(func(f *flag.Flag) { hasCluster = hasCluster || strings.HasPrefix(f.Name, "cluster.") })
	if hasCluster {
		return
	}
	file, err := createKeyFile()
	if err != nil {
		log.Warn("cannot create a cluster key; the origins have no agents", zap.Error(err))
		return
	}
	d.keyFile = file
	c.EmbedCluster()
	c.SetDefault("cluster.listen", freeLoopbackPort)
	c.SetDefault("cluster.key-file", file)
	c.SetDefault("cluster.name", "edge")
	c.SetDefault("cluster.share", "off") // pulls would wait for other edges
}

func createKeyFile() (name string, err error) {
	f, err := os.CreateTemp("", "weir-demo-key-")
	if err != nil {
		return "", err
	}
	key := make([]byte, 32)
	rand.Read(key) // never fails
	_, err = f.WriteString(hex.EncodeToString(key))
	if err = errors.Join(err, f.Close()); err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return f.Name(), nil
}

func originName(i int) string { return "origin" + strconv.Itoa(i+1) }

// addAgents builds an agent for each origin, with the edge as its seed.
func (d *demo) addAgents(version string) error {
	for i, o := range d.origins {
		c := agent.NewConfig() // is not parsed, because the environment is meant for the edge
		c.Version = version
		c.EmbedCluster()
		for name, value := range map[string]string{
			"rtsp": strings.TrimPrefix(o.URL(), "rtsp://"), "http": strings.TrimPrefix(o.HTTPURL(), "http://"),
			"admin": freeLoopbackPort, "cluster.listen": freeLoopbackPort, "cluster.name": originName(i),
			"cluster.key-file": d.keyFile, "cluster.join": d.node.Peers.Nodes()[0].Gossip.String(),
			"rise": "1", // -kill needs an origin back within half a second
		} {
			c.SetDefault(name, value)
		}
		a, err := agent.New(c, zap.NewNop(), zap.NewAtomicLevel()) // the edge logs what happens to the origins
		if err != nil {
			return fmt.Errorf("embedded agent: %w", err)
		}
		d.agents = append(d.agents, a)
	}
	return nil
}

// awaitDiscovery waits until the edge has the origins of all agents, so that no viewer comes too early.
func (d *demo) awaitDiscovery(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, discoveryTimeout)
	defer cancel()
	for d.countDiscovered() < len(d.agents) && proxy.Sleep(ctx, discoveryPollInterval) {
	}
}

func (d *demo) countDiscovered() int {
	agents := map[string]bool{}
	for _, p := range d.node.Parts {
		if balancer, ok := p.Part.(*origin.Balancer); ok {
			for _, o := range balancer.Servers() {
				agents[o.Agent] = true
			}
		}
	}
	delete(agents, "")
	return len(agents)
}

// activeOrigin returns the index of the first origin that plays a stream, or -1.
func (d *demo) activeOrigin() int {
	return slices.IndexFunc(d.origins, func(o *origintest.Origin) bool { return o.Counts().Playing > 0 })
}

// suggestDrain waits for the first viewer, and prints the command that drains its origin.
func (d *demo) suggestDrain(ctx context.Context) {
	i := d.activeOrigin()
	for ; i < 0; i = d.activeOrigin() {
		if !proxy.Sleep(ctx, playingPollInterval) {
			return
		}
	}
	d.printf(`The viewers play from %[1]s. Drain it in another terminal, and they keep playing from %[2]s:

  %[3]s agent -admin %[4]s -drain
  %[3]s cluster -admin %[5]s

`, originName(i), originName(1-i), programName(), d.agents[i].AdminAddr(), d.node.Admin.Addr())
}

// plainPath matches the paths that need no quotes in a shell.
var plainPath = regexp.MustCompile(`^[\w/\\:.-]+$`)

// programName returns how a shell starts this program. After go run, it is in no directory of PATH.
func programName() string {
	path, err := os.Executable()
	if err != nil {
		return "weir"
	}
	if found, _ := exec.LookPath("weir"); found == path {
		return "weir"
	}
	if plainPath.MatchString(path) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}
