# shellcheck shell=bash
# Installs system packages with apt, dnf, zypper or pacman. Callers use Debian's package names, and define `say` and `fail`.

# The names that differ from Debian's. Commas separate several packages.
readonly PACKAGE_NAMES='
apt-get                  dnf                    zypper                 pacman
build-essential          gcc,gcc-c++,make       gcc,gcc-c++,make       base-devel
golang-go                golang                 go                     go
iproute2                 iproute                iproute2               iproute2
libseccomp2              libseccomp             libseccomp2            libseccomp
libssl-dev               openssl-devel          libopenssl-devel       openssl
libzstd-dev              libzstd-devel          libzstd-devel          zstd
mount                    util-linux             util-linux             util-linux
openjdk-17-jdk-headless  java-17-openjdk-devel  java-17-openjdk-devel  jdk17-openjdk
openjdk-21-jdk-headless  java-21-devel          java-21-openjdk-devel  jdk21-openjdk
openssh-client           openssh-clients        openssh-clients        openssh
procps                   procps-ng              procps                 procps-ng
python3                  python3                python3                python
python3-venv             python3                python3                python
python3-yaml             python3-pyyaml         python3-PyYAML         python-yaml
python3.11               python3.11             python311              python
rapidjson-dev            rapidjson-devel        rapidjson-devel        rapidjson
shellcheck               ShellCheck             ShellCheck             shellcheck
zlib1g-dev               zlib-devel             zlib-devel             zlib
'

# Network steps get three tries: a registry that answers late is not a failed test.
retry() {
    local try
    for try in 1 2 3; do
        "$@" && return 0
        say "try $try failed: $*" >&2
        [ "$try" = 3 ] || sleep $((try * 2))
    done
    return 1
}

as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    elif command -v sudo >/dev/null; then
        sudo "$@"
    else
        fail "root is needed for: $* (there is no sudo)"
    fi
}

package_tool() {
    local tool
    for tool in dnf zypper pacman apt-get; do
        # Debian packages the other tools too.
        if command -v $tool >/dev/null && { [ $tool = apt-get ] || [ ! -e /etc/debian_version ] || ! command -v apt-get >/dev/null; }; then
            echo $tool
            return
        fi
    done
    return 1
}

# Prints the names that TOOL knows, one in each line.
package_names() { # TOOL DEBIAN_PACKAGE...
    local package names debian dnf zypper pacman
    for package in "${@:2}"; do
        names=$package
        while read -r debian dnf zypper pacman; do
            [ "$debian" = "$package" ] || continue
            case $1 in
            dnf) names=$dnf ;;
            zypper) names=$zypper ;;
            pacman) names=$pacman ;;
            esac
        done <<<"$PACKAGE_NAMES"
        echo "${names//,/$'\n'}"
    done
}

apt_is_fresh=
refresh_apt() {
    [ -n "$apt_is_fresh" ] && return
    retry as_root apt-get -qq update || say "apt-get update failed; continuing with the lists that are here" >&2
    apt_is_fresh=yes
}

install_packages() { # DEBIAN_PACKAGE...
    local tool packages install
    tool=$(package_tool) || fail "there is no apt-get, dnf, zypper or pacman here; install what these Debian packages hold: $*"
    mapfile -t packages < <(package_names "$tool" "$@")
    say "installing ${packages[*]} with $tool"
    case $tool in
    apt-get) install=(env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300 install -y --no-install-recommends) ;;
    dnf) install=(dnf --quiet --assumeyes install) ;;
    zypper) install=(zypper --quiet --non-interactive install --no-recommends) ;;
    pacman) install=(pacman --sync --needed --noconfirm) ;;
    esac
    [ "$tool" != apt-get ] || refresh_apt
    retry as_root "${install[@]}" "${packages[@]}" >/dev/null || fail "$tool could not install ${packages[*]}"
}

# Installs the packages if the command is missing. An ordinary user's PATH often lacks the sbin directories.
need() { # COMMAND DEBIAN_PACKAGE...
    PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null || install_packages "${@:2}"
    PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null || fail "$1 is still missing after installing ${*:2}"
}
