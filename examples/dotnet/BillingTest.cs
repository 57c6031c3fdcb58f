using System.Text.Json;
using System.Text.Json.Nodes;
using Confluent.Kafka;
using Xunit;

public class BillingTest
{
    static readonly HttpClient Http = new(new HttpClientHandler { UseProxy = false });
    int billed;

    static async Task<JsonNode> Control(string path, object request)
    {
        var url = Environment.GetEnvironmentVariable("MILEPOST_CONTROL") + path;
        using var response = await Http.PostAsync(url, new StringContent(JsonSerializer.Serialize(request)));
        var answer = await response.Content.ReadAsStringAsync();
        Assert.True(response.IsSuccessStatusCode, answer);
        return JsonNode.Parse(answer)!;
    }

    async Task Bill(ConsumeResult<Null, string> order)
    {
        await Task.Delay(10); // the work
        await Control("/processed",
            new { group = "billing", topic = order.Topic, partition = order.Partition.Value, offset = order.Offset.Value });
        if (++billed == 20) await Control("/faults/rebalance", new { group = "billing" });
    }

    [Fact]
    public async Task SurvivesARebalance()
    {
        await Control("/reset", new { });
        var address = Environment.GetEnvironmentVariable("KAFKA_BOOTSTRAP_SERVERS");
        using var producer = new ProducerBuilder<Null, string>(new ProducerConfig { BootstrapServers = address }).Build();
        for (var number = 0; number < 100; number++)
        {
            await producer.ProduceAsync("orders", new() { Value = $"order {number}" });
        }

        var config = new ConsumerConfig
        {
            BootstrapServers = address,
            GroupId = "billing",
            AutoOffsetReset = AutoOffsetReset.Earliest,
            EnableAutoCommit = false,
            // A consumer learns of a rebalance with its next heartbeat.
            HeartbeatIntervalMs = 100,
        };
        var deadline = DateTime.UtcNow.AddMinutes(3);
        async Task<bool> IsOver() => (bool)(await Control("/verdict", new { }))["finished"]! || DateTime.UtcNow > deadline;

        // The consumer stops at a failed order, and starts again.
        while (!await IsOver())
        {
            using var consumer = new ConsumerBuilder<Null, string>(config).Build();
            consumer.Subscribe("orders");
            try
            {
                while (!await IsOver()) await Billing.Poll(consumer, Bill);
            }
            catch (Exception error)
            {
                Console.Error.WriteLine($"stopped: {error.Message}");
            }
            consumer.Close();
        }

        var verdict = await Control("/verdict", new { forbid = new[] { "no_reports" } });
        Assert.True((bool)verdict["passed"]!, (string)verdict["text"]!);
    }
}
