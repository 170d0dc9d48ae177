//! Visitors find a host that works: through a floating address, a hook, or the health check of a load balancer.

use serde_json::json;
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait, web};
use skep_playground::network::NetworkKind;

use super::alerts::Inbox;
use super::coexist::on;
use super::underlay::{HOSTS, await_tasks, hosts, serve};

/// Waits until exactly one of these hosts has the floating address, and it is not `former`.
fn await_holder(bed: &Testbed, running: &[&'static str], former: &str) -> &'static str {
    wait("one holder", || {
        let holds = |host: &&str| on(bed, host, "ip address show label skep-floating").out.contains("inet ");
        match running.iter().copied().filter(holds).collect::<Vec<_>>()[..] {
            [holder] if holder != former => Ok(holder),
            ref holders => Err(format!("{holders:?}")),
        }
    })
}

#[test]
fn floating_address_leaves_a_host_that_is_cut_off_or_loses_power() {
    let Some(bed) = hosts(NetworkKind::Private) else { return };
    bed.form_with_defaults(3);
    serve(&bed, "");
    let set = |text: &str| bed.sh("manager", &format!("skep entry set --floating-address '{text}'"));
    set(&bed.address("worker1")).fails("worker1 has it");
    set("192.0.2.1").fails("it is in no node's subnet");
    set(&bed.playground.place.machine().to_string()).fails("its router has that address");
    let printer = bed.playground.place.address(60).to_string();
    let mut add = std::process::Command::new("ip");
    assert!(add.args(["address", "add", &printer, "dev", &bed.playground.place.bridge]).status().expect("ip").success());
    set(&printer).fails("the machine with the hardware address");
    assert!(HOSTS.iter().all(|host| !on(&bed, host, "ip address").out.contains(&printer)));
    let floating = bed.playground.place.address(50).to_string();
    assert!(set(&floating).ok().contains(&format!("The floating address {floating} is on ")));
    assert!(HOSTS.iter().any(|host| on(&bed, host, "ip address").out.contains(&floating)));
    set(&printer).fails(&format!("The setting is {floating} again"));
    bed.await_text("manager", "skep entry ls", &format!("The floating address {floating} is on "));
    let first = await_holder(&bed, &HOSTS, "");
    await_tasks(&floating, 3);

    let others = HOSTS.into_iter().filter(|host| *host != first);
    others.clone().for_each(|host| bed.cut_pair(first, host));
    await_holder(&bed, &HOSTS, first);
    await_tasks(&floating, 2);
    others.for_each(|host| bed.heal_pair(first, host));
    await_tasks(&floating, 3);

    let second = await_holder(&bed, &HOSTS, first);
    bed.power_off(second);
    await_tasks(&floating, 2);
    bed.power_on(second);
    bed.await_text("manager", "skep entry set --floating-address ''", "No floating address");
    wait("no holder", || that(HOSTS.iter().all(|host| !on(&bed, host, "ip address").out.contains(&floating)), "it is left"));
}

#[test]
fn floating_address_and_visitors_leave_nodes_that_reach_no_task() {
    let Some(bed) = hosts(NetworkKind::Public) else { return };
    bed.form_with_defaults(3);
    serve(&bed, "");
    bed.await_text("manager", "skep swarm status", "all traffic between nodes is encrypted");
    bed.sh("manager", "skep entry set --floating-address 203.0.113.50").ok();
    let first = await_holder(&bed, &HOSTS, "");
    let others: Vec<&str> = HOSTS.into_iter().filter(|host| *host != first).collect();

    let create = format!(
        "skep service create -q --name one -l skep.host=one.test -l skep.host.port=8000 --constraint node.hostname=={}",
        others[0]
    );
    bed.sh("manager", &format!("{create} web:1.0")).ok();
    let health = || {
        let run = on(&bed, others[1], "busybox wget -qO- http://127.0.0.1/.well-known/skep/health");
        run.out + &run.err
    };
    wait("a healthy node", || that(health().contains("accepts visitors"), health()));
    bed.cut(others[1]);
    wait("a node without a way to the task", || that(health().contains("503"), health()));
    bed.heal(others[1]);
    wait("its return", || that(health().contains("accepts visitors"), health()));

    // Its own probes would still be answered, because WireGuard follows an address.
    bed.playground.lan.readdress(&bed.playground.place, bed.host(first)).expect("another address");
    await_holder(&bed, &HOSTS, first);
}

#[test]
fn hook_and_health_check_follow_the_nodes_that_accept_visitors() {
    let Some(bed) = hosts(NetworkKind::Private) else { return };
    bed.form_with_defaults(1);
    serve(&bed, "-l skep.host=app.test");
    let inbox = Inbox::open(bed.playground.place.machine());
    let set = |path: &str| bed.sh("manager", &format!("skep entry set --address-hook http://{}/{path}", inbox.address));
    set("wrong").fails("it answered 404");
    bed.await_text("manager", "skep why", "The address hook has failed");
    set("secret").ok();
    assert!(!bed.sh("manager", "skep entry ls --format json; skep entry ls").ok().contains("secret"));
    let await_call = |hosts: &[&str]| {
        let expected = json!({"addresses": hosts.iter().map(|host| bed.address(host)).collect::<Vec<_>>()});
        wait("the hook", || {
            let last = inbox.bodies.lock().expect("no panic").last().cloned();
            that(last.as_ref() == Some(&expected), format!("{last:?}"))
        });
    };
    let await_health = |host: &str, status: &str| {
        wait(&format!("status {status}"), || {
            let request = b"GET /.well-known/skep/health HTTP/1.0\r\n\r\n";
            let answer = web::exchange(&bed.address(host), 80, request, |text| text.contains("\r\n\r\n"))?;
            that(answer.split(' ').nth(1) == Some(status), answer)
        });
    };
    await_call(&HOSTS);
    await_health("worker1", "200");
    let close = "nft add table ip wall ; add chain ip wall in { type filter hook input priority 0 ; } ; add rule ip wall in tcp dport 80 drop";
    for (host, published) in [("worker1", &["manager", "worker2"][..]), ("worker2", &["manager"]), ("manager", &HOSTS)] {
        on(&bed, host, close).ok();
        await_call(published);
    }
    HOSTS.iter().for_each(|host| drop(on(&bed, host, "nft delete table ip wall").ok()));
    bed.await_text("manager", "skep node ls | grep -c firewall", "0");
    bed.sh("manager", "skep node update --availability drain worker1").ok();
    await_health("worker1", "503");
    await_call(&["manager", "worker2"]);
    bed.power_off("worker2");
    await_call(&["manager"]);
    await_health("manager", "200");
}
