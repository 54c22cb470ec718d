# shellcheck shell=bash
# Shared by .ci/run and .ci/long, which source it from the root of the repository.

# The README's commands have the same tag, so the scripts share their build cache.
tags=pebblegozstd

temporary=$(mktemp -d)
trap 'rm -rf "$temporary"' EXIT

# step TITLE prints a heading with the seconds since the script started.
step() { printf '\n== %s (at %d s)\n' "$*" "$SECONDS"; }

# run_parts SCRIPT PART... calls the function part_PART for each part, also after a failure, and prints the time of each.
# It fails if a part has failed. If one is unknown, it prints the usage of the script instead.
run_parts() {
	local part started result results=() status=0
	for part in "${@:2}"; do
		if ! declare -F "part_$part" >/dev/null; then
			sed -n '2,/^set/s/^# \{0,1\}//p' "$1" >&2
			exit 2
		fi
	done
	for part in "${@:2}"; do
		step "$part"
		started=$SECONDS result=ok
		# A part must stop at its first error, but bash ignores set -e in a condition.
		set +e
		(
			set -e
			"part_$part"
		)
		# shellcheck disable=SC2181
		[ $? = 0 ] || result=FAILED status=1
		set -e
		results+=("$part" $((SECONDS - started)) "$result")
	done
	step results
	printf '%-10s %5d s  %s\n' "${results[@]}"
	return $status
}

# apt_get ARG... runs apt-get. If that fails, it updates the package lists and tries once more.
apt_get() {
	local apt=(env DEBIAN_FRONTEND=noninteractive apt-get -qq -o Acquire::Retries=1)
	"${apt[@]}" "$@" >/dev/null 2>&1 || { "${apt[@]}" update && "${apt[@]}" "$@" >/dev/null; }
}

# check_runtimes fails unless Python and Node.js are recent enough for the clients. Debian's packages are too old.
check_runtimes() {
	if ! python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null; then
		echo "put Python 3.15 or later, with venv, on the PATH as python3; found: $(python3 --version 2>/dev/null || echo none)" >&2
		return 1
	fi
	if ! node -e 'process.exit(Number(parseInt(process.versions.node) < 26))' 2>/dev/null || ! command -v npm >/dev/null; then
		echo "put Node.js 26 or later, with npm, on the PATH; found: $(node --version 2>/dev/null || echo none)" >&2
		return 1
	fi
}

# install_missing PROGRAM:PACKAGE... installs the Debian packages of the programs that are missing, or fails.
install_missing() {
	local tool missing=()
	for tool in "$@"; do
		command -v "${tool%:*}" >/dev/null || missing+=("${tool#*:}")
	done
	if [ ${#missing[@]} -gt 0 ] && ! apt_get install -y --no-install-recommends "${missing[@]}"; then
		echo "cannot install ${missing[*]}: install these programs, or run as root on Debian" >&2
		return 1
	fi
}

# install_tools installs the programs that most parts need.
install_tools() {
	check_runtimes
	# The shim of a version manager takes longer to start than Python itself, and the tests start hundreds of interpreters.
	if [ ! -d "$temporary/python" ]; then
		mkdir "$temporary/python"
		printf '#!/bin/sh\nexec %q "$@"\n' "$(python3 -c 'import sys; print(sys.executable)')" >"$temporary/python/python3"
		chmod +x "$temporary/python/python3"
	fi
	PATH=$temporary/python:$PATH
	install_missing chromium:chromium curl:curl gcc:gcc ip:iproute2 openssl:openssl \
		shellcheck:shellcheck systemd-analyze:systemd xxd:xxd
	unpack_server prometheus bin prometheus promtool
	unpack_server nginx sbin nginx
}

# unpack_server PACKAGE DIRECTORY PROGRAM... puts /usr/DIRECTORY of a Debian package on the PATH if a program is missing.
# The package is only unpacked, because installing it would start a server.
unpack_server() {
	local package=$1 directory=$2
	shift 2
	if ! type "$@" >/dev/null 2>&1; then
		[ -d "$temporary/$package" ] || (cd "$temporary" && apt_get download "$package" && dpkg-deb -x "$package"_*.deb "$package")
		export PATH=$PATH:$temporary/$package/usr/$directory
	fi
}

# download_modules fills the module cache for the end-to-end tests that cannot reach a module proxy. Some of them build the
# command in a network namespace. Others run go mod tidy offline, which also needs the modules that the tests of dependencies
# import, and go mod download omits those.
download_modules() {
	go mod download
	go mod tidy -diff
}

# compile [FLAG...] PACKAGE... fills the build cache for tests. The compiler is faster with fewer garbage collections, but
# the tests must not inherit that setting.
compile() { GOGC=400 go list -test -export -f '{{""}}' "$@" >/dev/null; }

# The build for the race detector shares nothing with the plain build, so it can skip zstd and the debug information.
race=(-race -tags "$tags" -gcflags=all=-dwarf=false)

# race_in MODULE ARG... runs tests under the race detector. They need many times as much CPU time there, so fewer run in
# parallel; otherwise nodes miss their heartbeats.
race_in() {
	local log=$temporary/race.log command=(go test -C "$1" "${race[@]}" -parallel 4 "${@:2}")
	"${command[@]}" 2>&1 | tee "$log" && return
	# The race detector of Go 1.26 can crash when timers of a synctest bubble fire at the same instant (compare
	# golang/go#78156), and can fail its own internal checks. Packages that crashed like that run once more; the results of
	# the others are cached.
	if grep -q -e '^--- FAIL' -e 'DATA RACE' "$log" ||
		! grep -q -e '^goroutine 0 .*idle, synctest bubble' -e '^ThreadSanitizer: CHECK failed' "$log"; then
		return 1
	fi
	step "race detector again, after it crashed"
	"${command[@]}"
}
