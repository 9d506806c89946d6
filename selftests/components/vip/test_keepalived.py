"""Tests that B.7 compares keepalived's configuration, including its includes, to the design."""

import pytest

from selftests.components.gate_runner import run_gate
from selftests.components.texts import CAT_CONF, conf
from selftests.components.world import Reply, healthy, with_keepalived_change

CP = "rke-cp02"
SECOND = "vrrp_instance VI_0 {\nvirtual_ipaddress {\n10.72.0.20\n}\n}\nvrrp_instance VI_1 {"
NO_FILE = "No such file or directory\n"


@pytest.mark.parametrize(
    ("old", "new", "expected_text"),
    [
        ("virtual_router_id 51", "virtual_router_id 52", "virtual_router_id is 52"),
        ("interface eth0", "interface eth1", "interface is eth1, expected eth0"),
        ("priority 100", "priority 145", "priority is 145, expected 100"),
        ("    priority 100\n", "", "priority is not set"),
        ("advert_int 1", "advert_int 3", "advert_int is 3"),
        ("10.72.0.20/23", "10.72.0.20/32", "virtual_ipaddress is 10.72.0.20/32"),
        ("10.72.0.20/23", "10.72.0.20", "virtual_ipaddress is 10.72.0.20/32"),
        ("10.72.0.20/23", "10.72.0.200/23", "0 vrrp_instance blocks name the VIP"),
        ("10.72.0.20/23", "10.72.0.20/24\n10.72.0.30/23", "10.72.0.20/24, 10.72.0.30/23"),
        ("        10.72.0.21\n", "", "unicast_peer is 10.72.0.23"),
        ("10.72.0.21\n", "10.72.0.24\n", "unicast_peer is 10.72.0.23, 10.72.0.24"),
        ("unicast_src_ip 10.72.0.22", "unicast_src_ip 10.72.0.23", "unicast_src_ip is 10.72.0.23"),
        ("priority 100", "priority 100\npriority 150", "priority is 150"),
        ("priority 100", "$PRIO=145\npriority $PRIO", "priority is 145"),
        ("interval 2", "interval 5", "interval is 5"),
        ("fall 3", "fall 10", "fall is 10"),
        ("rise 2", "rise 1", "rise is 1"),
        ("    rise 2\n", "weight -5\n    rise 2\n", "weight is -5"),
        ("        check_rke2_api\n", "        check_rke2_api weight -5\n", "weight is -5"),
        ("        check_rke2_api\n", "", "tracks 0 scripts"),
        ("        check_rke2_api\n", "        other\n", "tracks 0 scripts"),
        ('"/etc/keepalived/check_rke2_api.sh"', "/bin/true", "tracks 0 scripts"),
        ("vrrp_instance VI_1 {", SECOND, "2 vrrp_instance blocks name the VIP"),
    ],
)
def test_a_configuration_that_differs_fails(old, new, expected_text):
    outcome = run_gate(with_keepalived_change(CP, old, new), "B.7").expect("FAIL")
    assert outcome.text.startswith(f"{CP}: ")
    assert expected_text in outcome.text


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("state BACKUP", "state MASTER"),
        ("    unicast_src_ip 10.72.0.22\n", ""),
        ("priority 100", "priority 150\npriority 100"),
        ("interface eth0", "interface eth0\ninterface eth0"),
        ("priority 100", "$PRIO=100 # second\npriority $PRIO"),
        ("interface eth0", "$NIC=eth\ninterface ${NIC}0"),
        ("    rise 2\n", "rise 2 ! comment\nweight 0\n"),
        ("interval 2", "interval 2.0"),
        ("        check_rke2_api\n", "        check_rke2_api weight 0\n"),
        ("priority 100", "@rke-cp01 priority 150\n@rke-cp02 priority 100\n@^rke-cp02 priority 1"),
        ("priority 100", "# priority 7\n    priority 100"),
        ("10.72.0.20/23", "10.72.0.20/23 dev eth0 label eth0:vip"),
        ('"/etc/keepalived/check_rke2_api.sh"', "/etc/keepalived/check_rke2_api.sh"),
        ('"/etc/keepalived/check_rke2_api.sh"', "'/etc/keepalived/check_rke2_api.sh' # x"),
        ("vrrp_instance VI_1 {", "vrrp_instance OTHER {\n}\nvrrp_instance VI_1\n{"),
    ],
)
def test_a_configuration_that_means_the_same_passes(old, new):
    run_gate(with_keepalived_change(CP, old, new), "B.7").expect("PASS")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("interface eth0", "interface eth1\ninterface eth0"),
        ("priority 100", "$A=100\n$B=$A\npriority $B"),
        ("priority 100", "priority 100\n$A=include other\n$A"),
        ("priority 100", "priority high"),
        ("priority 100", "priority $PRIO"),
        ("priority 100", 'priority "100'),
        ("priority 100", "priority \\\n100"),
        ("priority 100", "priority"),
        ("advert_int 1", "advert_int nan"),
        ("vrrp_instance VI_1 {", "vrrp_instance VI_1 {\n{"),
        ("vrrp_instance VI_1 {", "}\nvrrp_instance VI_1 {"),
        ("vrrp_instance VI_1 {", "vrrp_instance VI_1 {\n{{"),
        ("vrrp_instance VI_1 {", "vrrp_instance {"),
        ("        10.72.0.21\n", "        rke-cp01.example\n"),
        ("global_defs {", "include /etc/keepalived/{a,b}.conf\nglobal_defs {"),
        ("global_defs {", "include /etc/*/a.conf\nglobal_defs {"),
        ("        check_rke2_api\n", "        check_rke2_api init_fail\n"),
    ],
)
def test_a_configuration_that_is_not_understood_is_unknown(old, new):
    outcome = run_gate(with_keepalived_change(CP, old, new), "B.7").expect("UNKNOWN")
    assert outcome.text.startswith(f"{CP}: ")


@pytest.mark.parametrize(
    ("server", "setting", "verdict", "text"),
    [
        (CP, "nopreempt", "PASS", "nopreempt is set"),
        (CP, "preempt_delay 300", "PASS", "preempt_delay is 300"),
        (CP, "virtual_ipaddress {\n10.72.0.30/23\n}", "PASS", "10.72.0.30/23"),
        (CP, "virtual_ipaddress {\n10.72.0.41/23\n}", "FAIL", "the address of rke-platform01"),
        (CP, "virtual_ipaddress {\n10.72.0.2\n}", "FAIL", "the address of wetopi-natgw01"),
        (CP, "virtual_ipaddress {\n10.72.0.10/23\n}", "FAIL", "the address of wetopi-ops01"),
        ("rke-cp01", "preempt_delay 5", "PASS", "preempt_delay is 5"),
        ("rke-cp01", "preempt_delay 7", "FAIL", "preempt_delay is 7"),
        ("rke-cp01", "nopreempt", "FAIL", "nopreempt is set"),
    ],
)
def test_an_extra_setting_warns_unless_the_vip_would_not_return(server, setting, verdict, text):
    world = healthy()
    backup = conf(server).replace("state MASTER", "state BACKUP")
    world.say(server, CAT_CONF, Reply(backup.replace("state BACKUP", f"state BACKUP\n{setting}")))
    outcome = run_gate(world, "B.7").expect(verdict)
    assert text in (outcome.text if verdict == "FAIL" else outcome.facts["remarks"][0])


@pytest.mark.parametrize(
    ("message", "verdict"),
    [
        ("(API_VIP): garp_master_delay 'x' invalid - ignoring", "PASS"),
        ("(VI_1) Ignoring track_interface eth0 since own interface", "PASS"),
        ("(VI_1) duplicate track_script check_rke2_api - ignoring", "PASS"),
        ("(VI_1) track script check_rke2_api not found, ignoring...", "FAIL"),
        ("Disabling track script check_rke2_api since not found/accessible", "FAIL"),
        ("WARNING - interface eth0 for vrrp_instance VI_1 doesn't exist", "FAIL"),
        ("Configuration file 'a.conf' is not a regular non-executable file - skipping", "FAIL"),
    ],
)
def test_an_ignored_option_warns_unless_the_design_needs_it(message, verdict):
    world = healthy()
    command = "sudo -n keepalived -t -f /etc/keepalived/keepalived.conf"
    world.say(CP, command, Reply(stderr=f"{message}\n", rc=5))
    outcome = run_gate(world, "B.7").expect(verdict)
    assert ("remarks" in outcome.facts) is (verdict == "PASS")


def test_a_harmful_line_is_quoted_with_all_the_others():
    cause = "(Line 12) Unable to set default user for vrrp script check_rke2_api - removing"
    effect = "(Line 31) (VI_1) track script check_rke2_api not found, ignoring..."
    world = healthy()
    command = "sudo -n keepalived -t -f /etc/keepalived/keepalived.conf"
    world.say(CP, command, Reply(stderr=f"{cause}\n(Line 9) auth_pass hunter2\n{effect}\n", rc=5))
    outcome = run_gate(world, "B.7").expect("FAIL", cause)
    assert effect in outcome.text
    assert "hunter2" not in outcome.text


@pytest.mark.parametrize(("member", "verdict"), [("VI_1", "PASS"), ("VI_2", "FAIL")])
def test_the_sync_group_of_the_instance_may_track_the_script(member, verdict):
    group = f"vrrp_sync_group G {{\ngroup {{ {member} }}\ntrack_script {{ check_rke2_api }}\n}}\n"
    world = healthy()
    world.say(CP, CAT_CONF, Reply(conf(CP).replace("        check_rke2_api\n", "") + group))
    run_gate(world, "B.7").expect(verdict)


def test_a_known_difference_fails_though_another_cannot_be_read():
    world = with_keepalived_change(CP, "priority 100", "priority high")
    world.say("rke-cp03", CAT_CONF, Reply(conf("rke-cp03").replace("fall 3", "fall 4")))
    outcome = run_gate(world, "B.7").expect("FAIL")
    assert outcome.text.startswith("rke-cp03: ")


@pytest.mark.parametrize("block", ["virtual_ipaddress", "virtual_ipaddress_excluded"])
@pytest.mark.parametrize(
    ("address", "verdict", "text"),
    [
        ("10.72.0.2/23", "FAIL", "INGRESS has 10.72.0.2, which is the address of wetopi-natgw01"),
        ("10.72.0.30/23", "PASS", ""),
    ],
)
def test_no_other_instance_may_have_the_address_of_a_host(block, address, verdict, text):
    world = healthy()
    instance = f"vrrp_instance INGRESS {{\n{block} {{\n{address}\n}}\n}}\n"
    world.say(CP, CAT_CONF, Reply(conf(CP) + instance))
    run_gate(world, "B.7").expect(verdict, text)


def test_a_missing_configuration_fails():
    world = healthy()
    world.say(CP, CAT_CONF, Reply(stderr=f"cat: /etc/keepalived/keepalived.conf: {NO_FILE}", rc=1))
    run_gate(world, "B.7").expect("FAIL", f"{CP}: there is no keepalived.conf")


@pytest.mark.parametrize(
    "reply",
    [
        Reply(stderr="cat: /etc/keepalived/keepalived.conf: Permission denied\n", rc=1),
        Reply(stderr="sudo: a password is required\n", rc=1),
        Reply(silent="rke-cp02: no answer within 15 s"),
        Reply(raw=b"\xff"),
        Reply(conf(CP), cut=3),
    ],
)
def test_a_configuration_that_cannot_be_read_is_unknown(reply):
    world = healthy()
    world.say(CP, CAT_CONF, reply)
    assert run_gate(world, "B.7").verdict == "UNKNOWN"


CONF_D = "sudo -n find /etc/keepalived/conf.d -maxdepth 1 -name '*.conf'"


def test_included_files_are_read_in_order_and_relative_to_their_includer():
    world = healthy()
    text = conf(CP)
    head, tail = text.split("vrrp_instance VI_1 {\n")
    script, rest = "vrrp_script" + head.split("vrrp_script")[1], head.split("vrrp_script")[0]
    world.say(CP, CAT_CONF, Reply(f"{rest}include conf.d/*.conf\n"))
    world.say(
        CP,
        CONF_D,
        Reply(
            "/etc/keepalived/conf.d/b.conf\n/etc/keepalived/conf.d/a.conf\n"
            "/etc/keepalived/conf.d/.hidden.conf\n"
        ),
    )
    world.say(CP, "sudo -n cat /etc/keepalived/conf.d/a.conf", Reply(script))
    world.say(
        CP,
        "sudo -n cat /etc/keepalived/conf.d/b.conf",
        Reply(f"vrrp_instance VI_1 {{\nincluder inner\n{tail}"),
    )
    inner = "sudo -n cat /etc/keepalived/conf.d/inner"
    world.say(CP, inner, Reply("# nothing\n"))
    assert run_gate(world, "B.7").verdict == "PASS"
    world.say(CP, inner, Reply("unicast_peer {\n10.72.0.99\n}\n"))
    assert run_gate(world, "B.7").verdict == "FAIL"


def test_include_without_matches_is_ignored():
    world = with_keepalived_change(
        CP, "global_defs {", "include conf.d/*.conf\ninclude extra\nglobal_defs {"
    )
    world.say(CP, CONF_D, Reply(stderr=f"find: '/etc/keepalived/conf.d': {NO_FILE}", rc=1))
    absent = Reply(stderr=f"cat: /etc/keepalived/extra: {NO_FILE}", rc=1)
    world.say(CP, "sudo -n cat /etc/keepalived/extra", absent)
    assert run_gate(world, "B.7").verdict == "PASS"


def test_recursive_include_is_inconclusive():
    world = with_keepalived_change(CP, "global_defs {", "include keepalived.conf\nglobal_defs {")
    assert run_gate(world, "B.7").verdict == "UNKNOWN"
