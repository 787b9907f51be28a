# shellcheck shell=bash
# Installs system packages with apt, dnf, zypper or pacman. Callers use Debian's package names, and define `say` and `fail`.

# The names that differ from Debian's. Commas separate several packages.
readonly PACKAGE_NAMES='
apt-get                  dnf                    zypper                 pacman
build-essential          gcc,gcc-c++,make       gcc,gcc-c++,make       base-devel
default-jdk-headless     java-devel             java-devel             jdk-openjdk
golang-go                golang                 go                     go
iproute2                 iproute                iproute2               iproute2
libseccomp2              libseccomp             libseccomp2            libseccomp
libssl-dev               openssl-devel          libopenssl-devel       openssl
libzstd-dev              libzstd-devel          libzstd-devel          zstd
mount                    util-linux             util-linux             util-linux
openjdk-17-jdk-headless  java-17-devel          java-17-openjdk-devel  jdk17-openjdk
openjdk-25-jdk-headless  java-25-devel          java-25-openjdk-devel  jdk25-openjdk
openssh-client           openssh-clients        openssh-clients        openssh
procps                   procps-ng              procps                 procps-ng
python3                  python3                python3                python
python3-venv             python3                python3                python
python3-yaml             python3-pyyaml         python3-PyYAML         python-yaml
python3.14               python3.14             python314              python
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

# Arch supports no partial upgrade, so a refresh of the database also upgrades the system. It is the last resort.
pacman_is_fresh=
refresh_pacman() {
    [ -z "$pacman_is_fresh" ] || return 0
    say "pacman's database is missing or out of date; running pacman -Syu" >&2
    as_root pacman --sync --refresh --sysupgrade --noconfirm >/dev/null && pacman_is_fresh=yes
}

# One attempt, for a package that the distribution may lack.
try_packages() { # DEBIAN_PACKAGE...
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
    as_root "${install[@]}" "${packages[@]}" >/dev/null
}

attempt_packages() { # DEBIAN_PACKAGE...
    try_packages "$@" || { [ "$(package_tool)" = pacman ] && refresh_pacman && try_packages "$@"; }
}

install_packages() { # DEBIAN_PACKAGE...
    retry attempt_packages "$@" || fail "$(package_tool) could not install what these Debian packages hold: $*"
}

# Installs the packages if the command is missing. An ordinary user's PATH often lacks the sbin directories.
need() { # COMMAND DEBIAN_PACKAGE...
    PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null || install_packages "${@:2}"
    PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null || fail "$1 is still missing after installing ${*:2}"
}

# Prints the home of a JDK in that range of versions. A distribution's default may be another one beside it.
find_jdk_between() { # VERSION_MIN VERSION_MAX
    local javac home on_path
    # scripts/test puts the link to the last run's JDK first on PATH, where it would hide another choice.
    mapfile -t on_path < <(type -aP javac | sed '\|/\.cache/jdk/bin/javac$|d')
    for javac in "${JAVA_HOME:+$JAVA_HOME/bin/javac}" "${on_path[@]}" "${JVM_DIRECTORY:-/usr/lib}"{,64}/jvm/*/bin/javac; do
        [[ -x $javac && $("$javac" -version 2>&1) =~ javac\ ([0-9]+) ]] || continue
        ((BASH_REMATCH[1] >= $1 && BASH_REMATCH[1] <= $2)) || continue
        # On PATH there may be only a version manager's script.
        home=$("$javac" -J-XshowSettings:properties -version 2>&1 | sed -n 's/^ *java\.home = //p')
        [ -x "$home/bin/java" ] && echo "$home" && return
    done
    return 1
}

find_jdk() { find_jdk_between 25 999; }

# The default of some distributions is too old, and others have only a newer version.
install_any_jdk() {
    local package
    for package in openjdk-25-jdk-headless default-jdk-headless; do
        try_packages "$package" && find_jdk >/dev/null && return
    done
    [ "$(package_tool)" = pacman ] && install_packages default-jdk-headless && find_jdk >/dev/null
}

need_jdk() {
    find_jdk >/dev/null || retry install_any_jdk || fail "no JDK could be installed; install one of Java 25 or later, and set JAVA_HOME"
}
