# The steps of a rollback. They use the variables and functions of node.sh, which follows this text.
#
# RKE2's install script is not used, because it cannot download without installing, and it deletes
# the site's repositories. Of a tarball, only the binary is installed, as the upgrade controller
# does. That keeps the site's unit files and the newer rke2-killall.sh.

# Image archives are large, so they are staged on the disk that will keep them.
staging_directory() { echo "$DATA_DIR/rollback"; }
# A binary is staged beside the installed one, where it may be executed and needs no more space.
staged_binary() { echo "$PREFIX/bin/.rke2-rollback-$1"; }
# A running RKE2 imports an archive as soon as it is in agent/images, so it waits here until the stop.
staged_images() { echo "$(staging_directory)/images-$VERSION"; }
placed_image_prefix() { echo "$DATA_DIR/agent/images/rollback-$VERSION"; }
binary_version() { "$1" --version | head -n 1 | cut -d " " -f 3; }
release_architecture() { uname -m | sed -e s/x86_64/amd64/ -e s/aarch64/arm64/; }
remove_staged_files() { rm -rf "$(staging_directory)" "$(staged_binary v)"*; }
remove_placed_images() { [ -z "$VERSION" ] || rm -f "$(placed_image_prefix)"-*; }

# The script runs with the umask 077, which does not suit RKE2's own directories.
make_public_directory() { (umask 022 && mkdir -p "$1") || exit; }
begin_staging() {
    require_before_reset
    [ "$VERSION" ] || refuse "this is not a rollback"
    RELEASE_DIR=$(staging_directory)/$VERSION
    CHECKSUMS=sha256sum-$(release_architecture).txt
    make_public_directory "$RELEASE_DIR"
}

# This prints NAME=VALUE lines. As in systemd, a later line overrides an earlier one.
list_unit_variables() {
    unit_property Environment | grep -oE "\"([^\"\\\\]|\\\\.)*\"|[^ ]+" |
        sed -E -e 's/^"(.*)"$/\1/' -e 's/\\(.)/\1/g'
    for VARIABLES_FILE in $(unit_property EnvironmentFiles | cut -d " " -f 1); do
        grep -s = "$VARIABLES_FILE" |
            sed -E -e "s/^[[:space:]]*([A-Za-z_]+)[[:space:]]*=[[:space:]]*/\\1=/" \
                -e 's/[[:space:]]+$//' -e "s/=[\"'](.*)[\"']\$/=\\1/"
    done
}
# A proxy's URL may have a password, so it never becomes an argument of a program.
export_unit_proxy() {
    UNIT_VARIABLES=$(list_unit_variables)
    for LOWER_NAME in http_proxy https_proxy no_proxy; do
        UPPER_NAME=$(echo "$LOWER_NAME" | tr hnoprstxy HNOPRSTXY)
        for VARIABLE in "CONTAINERD_$UPPER_NAME" "$LOWER_NAME" "$UPPER_NAME"; do
            PROXY=$(printf "%s\n" "$UNIT_VARIABLES" | sed -n "s/^$VARIABLE=//p" | tail -n 1)
            [ -z "$PROXY" ] || export "$LOWER_NAME=$PROXY" "$UPPER_NAME=$PROXY"
        done
    done
}
# This shows the output only if the command fails, and without the passwords of URLs.
run_download() {
    DOWNLOAD_OUTPUT=$("$@" 2>&1 </dev/null)
    DOWNLOAD_STATUS=$?
    # zypper exits 106 if it has skipped a repository, which need not be that of RKE2.
    if [ "$DOWNLOAD_STATUS" != 0 ] && [ "$DOWNLOAD_STATUS" != 106 ]; then
        printf "%s\n" "$DOWNLOAD_OUTPUT" | tail -n 8 | sed -E "s,[^ /]*:.*@,,g" >&2
        false
    fi
}
# The arguments are the source, which is `download` or `received`, and a file of the release.
get_release_file() {
    URL=https://github.com/rancher/rke2/releases/download/$(echo "$VERSION" | sed "s/[+]/%2B/")/$2
    if [ "$1" = received ]; then
        [ -e "$RELEASE_DIR/$2" ] || refuse "$2 has not been received"
    elif ! run_download curl -fsSL --connect-timeout 20 --speed-limit 1024 --speed-time 60 \
        -o "$RELEASE_DIR/$2" "$URL"; then
        rm -f "$RELEASE_DIR/$2"
        refuse "$URL cannot be downloaded"
    fi
}
get_verified_file() {
    get_release_file "$1" "$2"
    if ! grep -F "$2" "$RELEASE_DIR/$CHECKSUMS" | grep -q "^$(digest_of "$RELEASE_DIR/$2") "; then
        rm -f "$RELEASE_DIR/$2"
        refuse "$2 does not match $CHECKSUMS"
    fi
}

# The packages install RKE2 in the same directory as rpm, but a tarball can be there too.
uses_packages() { [ -x "$PREFIX/bin/rpm" ] && rpm -q --quiet rke2-common; }
list_packages() { rpm -qa --qf "%{NAME}\n" rke2-common rke2-server rke2-agent; }
package_version() { rpm -q --qf "%{VERSION}" rke2-common; }
# With --replacepkgs, this also works if the upgrade controller has replaced only the binary.
install_packages() { (umask 022 && rpm -U --oldpackage --replacepkgs "$@" >&2); }
# Each minor version has its own repository, so this works on copies of the site's definitions that
# name the right one. The arguments are the version of the packages and the directory for them.
download_packages() {
    WORK_DIR=$(staging_directory)/downloading
    MINOR=$(echo "$1" | cut -d . -f 1,2)
    PACKAGES=$(list_packages | sed "s/\$/-$1/")
    rm -rf "$WORK_DIR" && mkdir -p "$WORK_DIR/repositories" "$WORK_DIR/packages" "$2" || exit
    for DIRECTORY in $REPOSITORY_DIRS; do
        for FILE in $(ls "$DIRECTORY" 2>/dev/null | grep "[.]repo\$"); do
            # Only RKE2's definitions are copied, since the others may have credentials.
            if grep -qE "^baseurl.*rke2.*/1[.][0-9]+/" "$DIRECTORY/$FILE"; then
                sed -E "/^baseurl.*rke2/s,/1[.][0-9]+/,/$MINOR/," "$DIRECTORY/$FILE" \
                    >"$WORK_DIR/repositories/$FILE"
            else
                ln -s "$DIRECTORY/$FILE" "$WORK_DIR/repositories/$FILE"
            fi
        done
    done
    if command -v zypper >/dev/null; then
        run_download timeout 900 zypper --non-interactive --reposd-dir "$WORK_DIR/repositories" \
            --cache-dir "$WORK_DIR/cache" --pkg-cache-dir "$WORK_DIR/packages" \
            download $(list_packages | sed "s/\$/=$1/")
    else
        if [ "$(package_version)" = "$1" ]; then
            VERB=reinstall
        elif printf "%s\n" "$1" "$(package_version)" | sort -C -V; then
            VERB=downgrade
        else
            VERB=install
        fi
        run_download timeout 900 "$(command -v dnf || echo yum)" "$VERB" -y --downloadonly \
            "--downloaddir=$WORK_DIR/packages" "--setopt=reposdir=$WORK_DIR/repositories" \
            "--setopt=cachedir=$WORK_DIR/cache" "--setopt=*.skip_if_unavailable=1" \
            --disableplugin=versionlock --disableexcludes=all $PACKAGES
    fi && find "$WORK_DIR/packages" -name "*.rpm" -exec mv -t "$2" "{}" +
    rm -rf "$WORK_DIR"
}
# The arguments are the version of the packages and their directory.
can_install_packages() {
    rpm -qp --qf "%{NAME} %{VERSION}\n" "$2"/*.rpm 2>/dev/null | grep -qxF "rke2-common $1" &&
        rpm -K --nosignature "$2"/*.rpm >&2 && install_packages --test "$2"/*.rpm && sync "$2"/*.rpm
}

# The arguments are a version and a command that prints its binary.
stage_binary() {
    BINARY_VERSION=$1
    BINARY=$(staged_binary "$1")
    shift
    "$@" >"$BINARY.part" && chmod 755 "$BINARY.part" && sync "$BINARY.part" &&
        [ "$(binary_version "$BINARY.part")" = "$BINARY_VERSION" ] &&
        mv -T "$BINARY.part" "$BINARY" || { rm -f "$BINARY.part" && false; }
}
is_binary_staged() { [ "$(binary_version "$(staged_binary "$1")" 2>/dev/null)" = "$1" ]; }
install_binary() {
    mv -T "$(staged_binary "$1")" "$PREFIX/bin/rke2" && sync "$PREFIX/bin" || exit
    # Under SELinux, the label of the binary decides in which domain RKE2 runs.
    [ ! -e /sys/fs/selinux/enforce ] || restorecon "$PREFIX/bin/rke2"
}

# This keeps what `abandon` needs. The argument `with-installer` says that a script can do without.
step_keep_present() {
    begin_staging
    PRESENT=$(installed_version)
    if [ "$PRESENT" ] && [ "$PRESENT" != "$VERSION" ]; then
        stage_binary "$PRESENT" cat "$PREFIX/bin/rke2" || [ "$1" = with-installer ] ||
            refuse "no copy of the present binary can be kept in $PREFIX/bin"
        PRESENT_DIR=$(staging_directory)/present-$PRESENT
        if uses_packages && [ ! -e "$PRESENT_DIR" ]; then
            export_unit_proxy
            download_packages "$(package_version)" "$PRESENT_DIR"
            if ! can_install_packages "$(package_version)" "$PRESENT_DIR"; then
                rm -rf "$PRESENT_DIR"
                echo "$NODE: warning: no repository has the present packages," \
                    "so abandoning the rollback would put back only their binary" >&2
            fi
        fi
    fi
    mark kept-present
}
step_receive() {
    begin_staging
    echo "$1" | grep -qxE "(rke2|sha256sum)[A-Za-z0-9._~-]+" || refuse "no release has the file $1"
    cat >"$RELEASE_DIR/part" && mv -T "$RELEASE_DIR/part" "$RELEASE_DIR/$1" ||
        { rm -f "$RELEASE_DIR/part" && false; }
}
# The argument is the source of the files.
step_stage_release() {
    begin_staging
    require_first_time staged-release
    export_unit_proxy
    if uses_packages; then
        WANTED=$(echo "$VERSION" | sed -e s/^v// -e "s/[+-]/~/g")
        [ "$1" = received ] || download_packages "$WANTED" "$RELEASE_DIR"
        if ! can_install_packages "$WANTED" "$RELEASE_DIR"; then
            rm -f "$RELEASE_DIR"/*.rpm
            refuse "the packages of RKE2 $VERSION are missing or cannot be installed"
        fi
    else
        TARBALL=rke2.linux-$(release_architecture).tar.gz
        get_release_file "$1" "$CHECKSUMS"
        get_verified_file "$1" "$TARBALL"
        stage_binary "$VERSION" tar -x -z -O -f "$RELEASE_DIR/$TARBALL" bin/rke2 ||
            refuse "$TARBALL gives no binary of RKE2 $VERSION that runs in $PREFIX/bin"
    fi
    mark staged-release
}
has_core_images() { ls "$@" 2>/dev/null | grep -qE "rke2-images(-core)?[.]linux.*(gz|zst)\$"; }
# The arguments are the source, and the archives' names up to `.linux`. RKE2 reads its runtime only
# from an archive or a registry, so pulling images into containerd would not be enough.
step_stage_images() {
    begin_staging
    require_first_time staged-images
    export_unit_proxy
    SOURCE=$1
    shift
    get_release_file "$SOURCE" "$CHECKSUMS"
    mkdir -p "$(staged_images)" || exit
    for NAME in "$@"; do
        ARCHIVE=$NAME.linux-$(release_architecture).tar.gz
        [ -e "$RELEASE_DIR/$ARCHIVE" ] || ARCHIVE=$NAME.linux-$(release_architecture).tar.zst
        TARGET=$(staged_images)/$ARCHIVE
        # If a release has no archive for a chart, then its core archive has those images.
        if [ ! -e "$TARGET" ] && grep -qF "$ARCHIVE" "$RELEASE_DIR/$CHECKSUMS"; then
            get_verified_file "$SOURCE" "$ARCHIVE"
            sync "$RELEASE_DIR/$ARCHIVE" && mv -T "$RELEASE_DIR/$ARCHIVE" "$TARGET" || exit
        fi
    done
    has_core_images "$(staged_images)" || refuse "$CHECKSUMS lists no archive of the core images"
    sync "$(staged_images)" && mark images-waiting && mark staged-images
}
# agent/images may be on another disk, and RKE2 ignores a file with the suffix of an unfinished copy.
step_place_images() {
    begin_staging
    require_stopped
    has images-waiting || refuse "no images are waiting"
    make_public_directory "$DATA_DIR/agent/images"
    for ARCHIVE in $(ls "$(staged_images)" 2>/dev/null); do
        TARGET=$(placed_image_prefix)-$ARCHIVE
        rm -f "$TARGET.part"
        { ln "$(staged_images)/$ARCHIVE" "$TARGET.part" 2>/dev/null ||
            cp "$(staged_images)/$ARCHIVE" "$TARGET.part"; } && sync "$TARGET.part" &&
            rm -f "$TARGET" && mv -T "$TARGET.part" "$TARGET" && sync "$DATA_DIR/agent/images" ||
            { rm -f "$TARGET.part" && exit 1; }
        rm -f "$(staged_images)/$ARCHIVE"
    done
    if ! has_core_images "$(placed_image_prefix)"-*; then
        rm -f "$HERE/staged-images" "$HERE/tried-images" "$HERE/images-waiting"
        refuse "the staged archive of the core images is gone"
    fi
    rm -f "$HERE/images-waiting"
}
# An operator's own installer may bring the images, so their absence does not stop its rollback.
step_try_images() {
    begin_staging
    (step_stage_images "$@") 2>"$HERE/images.log" ||
        echo "$NODE: warning: the images were not staged; see $HERE/images.log" >&2
    mark tried-images
}

# The label tells `abandon`, on any server, which nodes were schedulable before.
cordon_label() { echo rke2-acceptance/cordoned-for-rollback; }
run_short_kubectl() { run_kubectl --request-timeout=20s "$@"; }
# The arguments are the seconds for each node, how many are drained at once, and their names.
step_drain() {
    require_before_reset
    ! has stopping && ! has stopped || refuse "RKE2 is being stopped already"
    DRAIN_SECONDS=$1
    PARALLEL_DRAINS=$2
    shift 2
    mark draining
    NODE_TABLE=$(run_short_kubectl get nodes --no-headers) || refuse "the API lists no nodes"
    # All nodes are cordoned first, so that an evicted pod does not start on another one.
    for NAME in $(echo "$NODE_TABLE" | grep -v SchedulingDisabled | cut -d " " -f 1); do
        run_short_kubectl label node "$NAME" --overwrite "$(cordon_label)=$ID" >/dev/null &&
            run_short_kubectl cordon "$NAME" >/dev/null || refuse "$NAME cannot be cordoned"
    done
    # With every node cordoned, a disruption budget never recovers, so remaining pods are normal.
    printf "%s\n" "$@" | xargs -n 1 -P "$PARALLEL_DRAINS" timeout -k 5 "$DRAIN_SECONDS" \
        "$DATA_DIR/bin/kubectl" --kubeconfig "$KUBECONFIG_FILE" \
        drain --ignore-daemonsets --delete-emptydir-data >"$HERE/drain.log" 2>&1 ||
        echo "$NODE: warning: some pods were not evicted, and stopping the nodes will kill them;" \
            "see $HERE/drain.log" >&2
    mark drained
}
step_uncordon() {
    require_current
    has cancelled || refuse "restore $ID has not been abandoned"
    NODE_TABLE=$(run_short_kubectl get nodes --no-headers -l "$(cordon_label)") ||
        refuse "the API lists no nodes"
    STILL_CORDONED=
    for NAME in $(echo "$NODE_TABLE" | cut -d " " -f 1); do
        run_short_kubectl uncordon "$NAME" >/dev/null &&
            run_short_kubectl label node "$NAME" "$(cordon_label)-" >/dev/null ||
            STILL_CORDONED="$STILL_CORDONED $NAME"
    done
    [ -z "$STILL_CORDONED" ] || refuse "these nodes cannot be uncordoned:$STILL_CORDONED"
    mark uncordoned
}

list_rancher_repositories() {
    for DIRECTORY in $REPOSITORY_DIRS; do ls "$DIRECTORY"/rancher-rke2*.repo 2>/dev/null; done
}
# This runs the operator's script from the standard input, which may be or call RKE2's own.
run_installer() {
    require_stopped
    cat >"$HERE/install.sh" || exit
    if [ "$ROLE" = agent ]; then TYPE=agent; else TYPE=server; fi
    REPOSITORIES=$(list_rancher_repositories)
    # If an earlier run was interrupted, only its archive has the site's files.
    if [ "$REPOSITORIES" ] && ! has repositories.tar; then
        tar -c -P -f "$HERE/repositories.part" $REPOSITORIES &&
            mv -T "$HERE/repositories.part" "$HERE/repositories.tar" || exit
    fi
    (
        umask 022
        export_unit_proxy
        export "INSTALL_RKE2_VERSION=$1" "INSTALL_RKE2_TYPE=$TYPE"
        # On SUSE, RKE2's script takes a binary in the tarball's prefix for a conflict with RPMs.
        if uses_packages; then
            export INSTALL_RKE2_METHOD=rpm
        else
            export INSTALL_RKE2_METHOD=tar "INSTALL_RKE2_TAR_PREFIX=$PREFIX"
        fi
        sh "$HERE/install.sh"
    )
    INSTALLER_STATUS=$?
    for FILE in $(list_rancher_repositories); do rm -f "$FILE"; done
    if has repositories.tar; then
        tar -x -p -P -f "$HERE/repositories.tar" && rm "$HERE/repositories.tar" || exit
    fi
    [ "$INSTALLER_STATUS" = 0 ] || refuse "the installer exited $INSTALLER_STATUS"
}
# In both steps, the argument `with-installer` says that the standard input is the script to run.
step_install() {
    begin_staging
    require_stopped
    [ "$(installed_version)" != "$VERSION" ] || refuse "RKE2 $VERSION is installed already"
    if [ "$1" = with-installer ]; then
        run_installer "$VERSION"
    elif has staged-release && uses_packages && ls "$RELEASE_DIR" | grep -q "[.]rpm\$"; then
        install_packages "$RELEASE_DIR"/*.rpm || exit
    elif is_binary_staged "$VERSION"; then
        install_binary "$VERSION"
    else
        rm -f "$HERE/staged-release"
        refuse "RKE2 $VERSION is not staged"
    fi
    systemctl daemon-reload && require_version "$VERSION"
}
step_reinstall() {
    step_cancel
    PRESENT=$(cat "$HERE/version-before")
    PRESENT_DIR=$(staging_directory)/present-$PRESENT
    [ "$(installed_version)" != "$PRESENT" ] || refuse "RKE2 $PRESENT is installed already"
    if [ "$1" = with-installer ]; then
        run_installer "$PRESENT"
    elif is_binary_staged "$PRESENT"; then
        if uses_packages && ! { is_down && install_packages "$PRESENT_DIR"/*.rpm; }; then
            echo "$NODE: warning: the package database still has $(package_version)" >&2
        fi
        install_binary "$PRESENT"
    else
        mark needs-installer
        refuse "there is no copy of RKE2 $PRESENT"
    fi
    systemctl daemon-reload && require_version "$PRESENT"
}
