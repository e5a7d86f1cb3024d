package edge

import (
	"flag"
	"slices"

	"weir/cmd/weir/internal/cli"
	"weir/proxy/pathrule"
)

// structuredFlags returns the YAML schemas of the flags that have a structured form. The keys of a source are those of
// source.Config in JSON.
func structuredFlags(fs *flag.FlagSet) map[string]*cli.YAMLFlagSchema {
	fields := func(name string) []cli.SchemaField { return cli.OptionFields(optionsOf(fs, name)) }
	credentials := []cli.SchemaField{{Key: "username", Kind: cli.Credential}, {Key: "password", Kind: cli.Credential}}
	server := slices.Concat(credentials, []cli.SchemaField{
		{Key: "max"}, {Key: "probe"}, {Key: "ca"}, {Key: "fingerprint"},
		{Key: "headers", Option: "header", Kind: cli.Headers},
	})
	endpoint := slices.Concat(server, []cli.SchemaField{
		{Key: "transport"}, {Key: "program"}, {Key: "interface"}, {Key: "variants"},
	})
	backup := &cli.YAMLFlagSchema{TargetKey: "url", Fields: endpoint}
	return map[string]*cli.YAMLFlagSchema{
		"origin": {TargetKey: "url", ExpandsAuthority: true, Fields: slices.Concat(server, []cli.SchemaField{
			{Key: "weight"}, {Key: "backup", Kind: cli.Switch}, {Key: "paths", Option: "path", Kind: cli.List},
			{Key: "writes", Kind: cli.Switch},
		})},
		"splitter.source": {
			Path: cli.EscapedPath, TargetKey: "url", ExpandsAuthority: true,
			Fields: slices.Concat(endpoint, []cli.SchemaField{
				{Key: "name"}, {Key: "logo"}, {Key: "group"}, {Key: "tvg_id", Option: "tvg-id"},
				{Key: "lang"}, {Key: "audio", Kind: cli.List}, {Key: "captions", Kind: cli.List},
				{Key: "always", Kind: cli.Switch}, {Key: "timeshift"},
				{Key: "fallback", Kind: cli.Switch},
				{Key: "backups", Option: "backup", Kind: cli.Backups, Item: backup},
			}),
		},
		"m3u": {Path: cli.EscapedPath, TargetKey: "url", Fields: slices.Concat(credentials, fields("m3u"))},
		"splitter.title": {
			Path: cli.LiteralPath, TargetKey: "url",
			Fields: slices.Concat(credentials, fields("splitter.title")),
		},
		"abr":              {Path: cli.EscapedPath, TargetKey: "members", JoinsTargets: true},
		"timeshift":        {Path: cli.EscapedPath, TargetKey: "window"},
		"timeshift.export": {Path: cli.EscapedPath, TargetKey: "dir"},
		"front.poster":     {Path: cli.LiteralPath, TargetKey: "file"},
		"publish":          {Path: cli.LiteralPath, TargetKey: "fallback", HasOptionalTarget: true},
		"srt.passphrase":   {Path: cli.EscapedPath, TargetKey: "passphrase"},
		"splitter.channel": {
			Path: cli.LiteralPath, TargetKey: "file", ListKey: "assets", Fields: fields("splitter.channel"),
		},
		"splitter.push": {Path: cli.EscapedPath, TargetKey: "url", RepeatsPath: true, Fields: fields("splitter.push")},
	}
}

// optionsOf returns the options of a flag that has any.
func optionsOf(fs *flag.FlagSet, name string) pathrule.Options {
	return fs.Lookup(name).Value.(pathrule.Flag).Options()
}
