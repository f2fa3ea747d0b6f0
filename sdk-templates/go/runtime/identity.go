// The default client name, version and token.

package qwerq

import (
	"cmp"
	"os"
	"path"
	"path/filepath"
	"runtime/debug"
	"strings"
)

// nameBytesMax limits names so that HELLO fits in its frame.
const nameBytesMax = 256

// identity returns the program's name and, if the build recorded them, its version and application.
func identity() (name, version, application string) {
	build, ok := debug.ReadBuildInfo()
	if !ok {
		build = &debug.BuildInfo{}
	}
	if build.Main.Version != "(devel)" {
		version = build.Main.Version
	}
	if name := os.Getenv("OTEL_SERVICE_NAME"); name != "" {
		return name, version, ""
	}
	name = cmp.Or(packageName(build.Path), programName())
	return name, version, applicationName(build.Main.Path, name)
}

// applicationName returns the name of the main module, which tells apart programs with a common name
// such as cmd/worker. It returns "" if the program has that name already.
func applicationName(modulePath, program string) string {
	if name := packageName(modulePath); name != program {
		return name
	}
	return ""
}

// tokenOfEnvironment returns QWERQ_AUTH_TOKEN without the byte order mark or newline that a token
// file may contain.
func tokenOfEnvironment() string {
	return strings.Trim(os.Getenv("QWERQ_AUTH_TOKEN"), "\ufeff\r\n")
}

// packageName returns the last element of an import path, skipping a major version suffix. It
// returns "" for programs built from a list of files.
func packageName(importPath string) string {
	name := path.Base(importPath)
	if isMajor := strings.TrimLeft(strings.TrimPrefix(name, "v"), "0123456789") == "" && strings.HasPrefix(name, "v"); isMajor {
		name = path.Base(path.Dir(importPath))
	}
	if importPath == "" || name == "command-line-arguments" || name == "." || name == "/" {
		return ""
	}
	return name
}

// presentable truncates a name for HELLO and removes invalid UTF-8.
func presentable(name string) string {
	return strings.ToValidUTF8(name[:min(len(name), nameBytesMax)], "")
}

func programName() string {
	if len(os.Args) == 0 {
		return "go"
	}
	return strings.TrimSuffix(filepath.Base(os.Args[0]), ".exe")
}
