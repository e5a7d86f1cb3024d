package edge

import (
	"flag"

	"weir/cmd/weir/internal/cli"
	"weir/proxy/config/pathrule"
)

// structuredFlags returns the YAML schemas of the flags that have a structured form. The keys of a source are those of
// source.Config in JSON.
func structuredFlags(fs *flag.FlagSet) map[string]*cli.YAMLFlagSchema {
	fields := func(name string) []cli.SchemaField { return cli.OptionFields(optionsOf(fs, name)) }
	urlFields := func(name string) []cli.SchemaField { return cli.URLFields(optionsOf(fs, name)) }
	return map[string]*cli.YAMLFlagSchema{
		"origin": {TargetKey: "url", ExpandsAuthority: true, Fields: urlFields("origin")},
		"source": {
			Path: cli.EscapedPath, TargetKey: "url", ExpandsAuthority: true,
			Fields: urlFields("source"),
		},
		"m3u": {Path: cli.EscapedPath, TargetKey: "url", Fields: urlFields("m3u")},
		"vod": {
			Path: cli.LiteralPath, TargetKey: "url",
			Fields: urlFields("vod"),
		},
		"abr":              {Path: cli.EscapedPath, TargetKey: "members", JoinsTargets: true},
		"timeshift":        {Path: cli.EscapedPath, TargetKey: "window"},
		"timeshift.export": {Path: cli.EscapedPath, TargetKey: "dir"},
		"front.poster":     {Path: cli.LiteralPath, TargetKey: "file"},
		"publish": {
			Path: cli.LiteralPath, TargetKey: "fallback", HasOptionalTarget: true,
			Fields: []cli.SchemaField{{Key: "origin", Kind: cli.Switch}},
		},
		"rule":           {Path: cli.EscapedPath, HasOnlyOptions: true, Fields: fields("rule")},
		"srt.passphrase": {Path: cli.EscapedPath, TargetKey: "passphrase"},
		"channel": {
			Path: cli.LiteralPath, TargetKey: "file", ListKey: "assets", Fields: fields("channel"),
		},
		"push": {Path: cli.EscapedPath, TargetKey: "url", RepeatsPath: true, Fields: fields("push")},
	}
}

// optionsOf returns the options of a flag that has any.
func optionsOf(fs *flag.FlagSet, name string) pathrule.Options {
	return fs.Lookup(name).Value.(pathrule.Flag).Options()
}
